/** Generates a `.proto` file from the declarations of schema.ts, for programs in other languages. */
import { type Declaration, type DeclarationOfKind, createCompiler } from './declaration.ts';
import { wrapInObject, listProperties } from './defaults.ts';

/** The declarations of one scope, which is either the file or a message. */
interface Scope {
  readonly texts: string[];
  /** The texts of the file's top-level messages, by name. */
  readonly file: Map<string, string>;
}

/** Adds the declarations that a type needs to the scope, and returns the type's name. `name` is the field that has this type. */
type TypeDeclarer = (name: string, scope: Scope) => string;

const toPascalCase = (name: string): string => name.replace(/^./, (first) => first.toUpperCase());
const toSnakeCase = (name: string): string =>
  name.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
const formatBlock = (head: string, lines: readonly string[]): string =>
  lines.length === 0 ? `${head} {}` : `${head} {\n${lines.join('\n').replaceAll(/^(?=.)/gm, '  ')}\n}`;
const declareScalar = (type: string) => (): TypeDeclarer => () => type;

const compileType: (schema: Declaration) => TypeDeclarer = createCompiler({
  natural({ max }) {
    return () => (max <= 0xffff_ffff ? 'uint32' : 'uint64');
  },
  integer: declareScalar('int64'),
  bigInteger({ isSigned }) {
    return () => (isSigned ? 'int64' : 'uint64');
  },
  float: declareScalar('double'),
  bytes: declareScalar('bytes'),
  text: declareScalar('string'),
  latin1: declareScalar('bytes'),
  flag: declareScalar('bool'),
  bit: declareScalar('bool'),
  mark: declareScalar('bool'),
  oneOf({ names }) {
    return (name, { texts }) => {
      const values = names.map((value, number) => `${name}_${value ?? `unused${number}`}`);
      const lines = values.map((value, number) => `${toSnakeCase(value).toUpperCase()} = ${number};`);
      texts.push(formatBlock(`enum ${toPascalCase(name)}`, lines));
      return toPascalCase(name);
    };
  },
  possible: ({ value }) => compileType(value),
  listOf: (schema) => compileType(wrapInObject(schema)),
  objectOf: (schema) => declareMessage(schema, (scope) => formatFields(schema, scope)),
  variants: (schema) =>
    declareMessage(schema, (scope) => {
      const fields = formatFields({ kind: 'objectOf', fields: schema.of }, scope).join('\n');
      return [formatBlock('oneof kind', fields.replaceAll('optional ', '').split('\n'))];
    }),
  checked: ({ of }) => compileType(of),
  via: ({ of }) => compileType(of),
  nested({ of }) {
    return (name, scope) => compileType(of())(name, scope);
  },
  prefixed: ({ of }) => compileType(of),
  custom: ({ of }) => compileType(of),
});

function formatFields(schema: DeclarationOfKind<'objectOf'>, scope: Scope): readonly string[] {
  return listProperties(schema).properties.map(({ name, number, value, list, zero, isRequired }) => {
    const end = ` ${toSnakeCase(name)} = ${number};`;
    if (list !== undefined) return `repeated ${compileType(list.item)(name.replace(/s$/, ''), scope)}${end}`;
    const label = zero === undefined && !isRequired ? 'optional ' : '';
    return `${label}${compileType(value)(name, scope)}${end}`;
  });
}

/** A named message is declared at the top level. An anonymous one is declared inside the message that uses it. */
function declareMessage(
  schema: DeclarationOfKind<'objectOf' | 'variants'>,
  formatLines: (scope: Scope) => readonly string[],
): TypeDeclarer {
  return (field, { texts, file }) => {
    const name = schema.name ?? toPascalCase(field);
    if (schema.name !== undefined && file.has(name)) return name;
    if (schema.name !== undefined) file.set(name, ''); // The message may be recursive.
    const inner: Scope = { texts: [], file };
    const lines = formatLines(inner);
    const text = formatBlock(`message ${name}`, [...lines, ...inner.texts]);
    if (schema.name === undefined) texts.push(text);
    else file.set(name, text);
    return name;
  };
}

/** Generates the `.proto` file for a message and all messages that it contains. */
export function generateProtoFile(packageName: string, messageName: string, schema: Declaration): string {
  const scope: Scope = { texts: [], file: new Map() };
  compileType(schema)(messageName, scope);
  const parts = ['syntax = "proto3";', `package ${packageName};`, ...scope.texts, ...scope.file.values()];
  return `${parts.join('\n\n')}\n`;
}
