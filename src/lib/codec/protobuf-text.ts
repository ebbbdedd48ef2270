/** Generates a `.proto` file from the declarations of schema.ts, for programs in other languages. */
import { type Declaration, type DeclarationOf, compilerOf } from './declaration.ts';
import { wrapped, propertiesOf } from './defaults.ts';

/** The declarations of one scope, which is either the file or a message. */
interface Scope {
  readonly texts: string[];
  /** The texts of the file's top-level messages, by name. */
  readonly file: Map<string, string>;
}

/** Adds the declarations that a type needs to the scope, and returns the type's name. `name` is the field that has this type. */
type TypeName = (name: string, scope: Scope) => string;

const pascal = (name: string): string => name.replace(/^./, (first) => first.toUpperCase());
const snake = (name: string): string => name.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
const block = (head: string, lines: readonly string[]): string =>
  lines.length === 0 ? `${head} {}` : `${head} {\n${lines.join('\n').replaceAll(/^(?=.)/gm, '  ')}\n}`;
const plain = (type: string) => (): TypeName => () => type;

const typeOf: (layout: Declaration) => TypeName = compilerOf({
  natural({ max }) {
    return () => (max <= 0xffff_ffff ? 'uint32' : 'uint64');
  },
  integer: plain('int64'),
  bigInteger({ isSigned }) {
    return () => (isSigned ? 'int64' : 'uint64');
  },
  float: plain('double'),
  bytes: plain('bytes'),
  text: plain('string'),
  latin1: plain('bytes'),
  flag: plain('bool'),
  bit: plain('bool'),
  mark: plain('bool'),
  oneOf({ names }) {
    return (name, { texts }) => {
      const values = names.map((value, number) => `${name}_${value ?? `unused${number}`}`);
      const lines = values.map((value, number) => `${snake(value).toUpperCase()} = ${number};`);
      texts.push(block(`enum ${pascal(name)}`, lines));
      return pascal(name);
    };
  },
  possible: ({ value }) => typeOf(value),
  listOf: (layout) => typeOf(wrapped(layout)),
  objectOf: (layout) => messageOf(layout, (scope) => fieldsOf(layout, scope)),
  variants: (layout) =>
    messageOf(layout, (scope) => {
      const fields = fieldsOf({ kind: 'objectOf', fields: layout.of }, scope).join('\n');
      return [block('oneof kind', fields.replaceAll('optional ', '').split('\n'))];
    }),
  checked: ({ of }) => typeOf(of),
  via: ({ of }) => typeOf(of),
  nested({ of }) {
    return (name, scope) => typeOf(of())(name, scope);
  },
  prefixed: ({ of }) => typeOf(of),
  custom: ({ of }) => typeOf(of),
});

function fieldsOf(layout: DeclarationOf<'objectOf'>, scope: Scope): readonly string[] {
  return propertiesOf(layout).properties.map(({ name, number, value, list, zero, isRequired }) => {
    const end = ` ${snake(name)} = ${number};`;
    if (list !== undefined) return `repeated ${typeOf(list.item)(name.replace(/s$/, ''), scope)}${end}`;
    const label = zero === undefined && !isRequired ? 'optional ' : '';
    return `${label}${typeOf(value)(name, scope)}${end}`;
  });
}

/** A named message is declared at the top level. An anonymous one is declared inside the message that uses it. */
function messageOf(
  layout: DeclarationOf<'objectOf' | 'variants'>,
  linesOf: (scope: Scope) => readonly string[],
): TypeName {
  return (field, { texts, file }) => {
    const name = layout.name ?? pascal(field);
    if (layout.name !== undefined && file.has(name)) return name;
    if (layout.name !== undefined) file.set(name, ''); // The message may be recursive.
    const inner: Scope = { texts: [], file };
    const lines = linesOf(inner);
    const text = block(`message ${name}`, [...lines, ...inner.texts]);
    if (layout.name === undefined) texts.push(text);
    else file.set(name, text);
    return name;
  };
}

/** Generates the `.proto` file for a message and all messages that it contains. */
export function protobufText(packageName: string, messageName: string, layout: Declaration): string {
  const scope: Scope = { texts: [], file: new Map() };
  typeOf(layout)(messageName, scope);
  const parts = ['syntax = "proto3";', `package ${packageName};`, ...scope.texts, ...scope.file.values()];
  return `${parts.join('\n\n')}\n`;
}
