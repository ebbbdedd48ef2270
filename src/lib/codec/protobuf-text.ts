/** Generates a `.proto` file from a schema (schema.ts), for programs in other languages. */

import { wrapInStruct, describeFields } from './defaults.ts';
import { type SchemaNode, type SchemaNodeOfKind, createCompiler } from './schema-node.ts';

/** The declarations of one scope, which is either the file or a message. */
interface Scope {
  readonly declarations: string[];
  /** The texts of the file's top-level messages, by name. */
  readonly topLevelMessages: Map<string, string>;
}

/**
 * Adds the declarations that a type needs to the scope, and returns the name of the type. The parameter `name` is the
 * name of the field that has this type.
 */
type TypeDeclarer = (name: string, scope: Scope) => string;

const toPascalCase = (name: string): string => name.replace(/^./, (first) => first.toUpperCase());
const toSnakeCase = (name: string): string => name.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
const formatBlock = (head: string, lines: readonly string[]): string =>
  lines.length === 0 ? `${head} {}` : `${head} {\n${lines.join('\n').replaceAll(/^(?=.)/gm, '  ')}\n}`;
const declareScalar = (type: string) => (): TypeDeclarer => () => type;

const compileType: (schema: SchemaNode) => TypeDeclarer = createCompiler({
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
  literalTrue: declareScalar('bool'),
  enumeration({ names }) {
    return (name, { declarations }) => {
      const lines = names.map((value, number) => `${toSnakeCase(`${name}_${value}`).toUpperCase()} = ${number};`);
      declarations.push(formatBlock(`enum ${toPascalCase(name)}`, lines));
      return toPascalCase(name);
    };
  },
  array: (schema) => compileType(wrapInStruct(schema)),
  struct: (schema) => declareMessage(schema, (scope) => formatFields(schema, scope)),
  variants: (schema) =>
    declareMessage(schema, (scope) => {
      const fields = formatFields({ kind: 'struct', fields: schema.inner }, scope).join('\n');
      return [formatBlock('oneof kind', fields.replaceAll('optional ', '').split('\n'))];
    }),
  checked: ({ inner }) => compileType(inner),
  converted: ({ inner }) => compileType(inner),
  recursive({ inner }) {
    return (name, scope) => compileType(inner())(name, scope);
  },
  prefixed: ({ inner }) => compileType(inner),
  custom: ({ inner }) => compileType(inner),
});

function formatFields(schema: SchemaNodeOfKind<'struct'>, scope: Scope): readonly string[] {
  return describeFields(schema).descriptors.map(
    ({ name, number, valueSchema, repeatedSchema, defaultValue, isRequired }) => {
      const suffix = ` ${toSnakeCase(name)} = ${number};`;
      if (repeatedSchema !== undefined) {
        return `repeated ${compileType(repeatedSchema.item)(name.replace(/s$/, ''), scope)}${suffix}`;
      }
      const label = defaultValue === undefined && !isRequired ? 'optional ' : '';
      return `${label}${compileType(valueSchema)(name, scope)}${suffix}`;
    },
  );
}

/** A named message is declared at the top level. An anonymous one is declared inside the message that uses it. */
function declareMessage(
  schema: SchemaNodeOfKind<'struct' | 'variants'>,
  formatLines: (scope: Scope) => readonly string[],
): TypeDeclarer {
  return (field, { declarations, topLevelMessages }) => {
    const name = schema.name ?? toPascalCase(field);
    if (schema.name !== undefined && topLevelMessages.has(name)) return name;
    if (schema.name !== undefined) topLevelMessages.set(name, ''); // Registered early, in case of recursion.
    const inner: Scope = { declarations: [], topLevelMessages };
    const lines = formatLines(inner);
    const text = formatBlock(`message ${name}`, [...lines, ...inner.declarations]);
    if (schema.name === undefined) declarations.push(text);
    else topLevelMessages.set(name, text);
    return name;
  };
}

/** Generates the `.proto` file for a message and all messages that it contains. */
export function generateProtoFile(packageName: string, messageName: string, schema: SchemaNode): string {
  const scope: Scope = { declarations: [], topLevelMessages: new Map() };
  compileType(schema)(messageName, scope);
  const parts = [
    'syntax = "proto3";',
    `package ${packageName};`,
    ...scope.declarations,
    ...scope.topLevelMessages.values(),
  ];
  return `${parts.join('\n\n')}\n`;
}
