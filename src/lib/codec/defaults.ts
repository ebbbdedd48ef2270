/** Default values, shared by the Protobuf and JSON encodings. In both, a missing field has its default value. */

import { isBytes } from '../bytes.ts';
import type { SchemaNode, SchemaNodeOfKind } from './schema-node.ts';

interface FieldDescriptor {
  readonly name: string;
  /** The Protobuf field number, starting at 1. */
  readonly number: number;
  readonly valueSchema: SchemaNode;
  /**
   * The array schema, if this is a repeated field in Protobuf. For such a field, an empty list is the same as a missing
   * one.
   */
  readonly repeatedSchema: SchemaNodeOfKind<'array'> | undefined;
  /** The default value, which is omitted from the encoding. It is undefined if the field has no default. */
  readonly defaultValue: unknown;
  /** A field is required if it is not optional and has no default value. */
  readonly isRequired: boolean;
}

/** Returns a descriptor for each field of a struct, and the value that an empty message decodes to. */
export function describeFields({ fields, variant }: SchemaNodeOfKind<'struct'>): {
  readonly descriptors: readonly FieldDescriptor[];
  readonly emptyValue: Readonly<Record<string, unknown>>;
} {
  const emptyValue: Record<string, unknown> = variant === undefined ? {} : { kind: variant };
  const descriptors = Object.entries(fields).map(([name, field], position) => {
    const isOptional = field.kind === 'optional';
    const defaultValue = isOptional ? undefined : getDefaultValue(field);
    if (field.kind !== 'optional' || field.missingAs === 'undefined') emptyValue[name] = defaultValue;

    return {
      name,
      number: field.number ?? position + 1,
      valueSchema: isOptional ? field.value : field,
      repeatedSchema: field.kind === 'array' ? field : undefined,
      defaultValue,
      isRequired: !isOptional && defaultValue === undefined,
    };
  });
  return { descriptors, emptyValue };
}

function getDefaultValue(schema: SchemaNode): unknown {
  const { kind } = schema;
  if (kind === 'checked' || kind === 'prefixed' || kind === 'custom') return getDefaultValue(schema.inner);
  if (kind !== 'converted') return schema.defaultValue;
  const defaultValue = getDefaultValue(schema.inner);
  return defaultValue === undefined ? undefined : schema.fromInner(defaultValue);
}

/**
 * Wraps a union or an array in a struct in which one field is set. Protobuf needs this wrapper, because a `oneof` or a
 * repeated field can exist only inside a message.
 */
export function wrapInStruct(schema: SchemaNodeOfKind<'variants' | 'array'>): SchemaNodeOfKind<'converted'> {
  const isUnion = schema.kind === 'variants';
  return {
    kind: 'converted',
    inner: { kind: 'struct', fields: isUnion ? schema.inner : { items: schema } },
    toInner: (value: { readonly kind: string }) => ({ [isUnion ? value.kind : 'items']: value }),
    fromInner: (object: object) => Object.values(object)[0],
  };
}

/** Returns whether a value is omitted from the encoding, because it is undefined or the default. */
export function isOmitted({ defaultValue }: FieldDescriptor, value: unknown): boolean {
  if (value === undefined || value === defaultValue) return true;
  return typeof defaultValue === 'object' && (isBytes(value) || Array.isArray(value)) && value.length === 0;
}

/**
 * Converts an integer from the wire to the value that it represents.
 *
 * @param integer a bigint if it is not a safe integer. A negative value may be given as two's complement
 * @returns undefined if the schema does not allow the integer
 */
export function convertInteger(
  schema: SchemaNodeOfKind<'natural' | 'integer' | 'bigInteger' | 'enumeration'>,
  integer: number | bigint,
): unknown {
  if (schema.kind === 'natural') return integer >= schema.min && integer <= schema.max ? integer : undefined;
  if (schema.kind === 'bigInteger') {
    return schema.isSigned ? BigInt.asIntN(64, BigInt(integer)) : BigInt.asUintN(64, BigInt(integer));
  }
  if (schema.kind === 'enumeration') {
    const number = typeof integer === 'number' ? integer | 0 : Number(BigInt.asIntN(32, integer));
    return schema.names[number] ?? (schema.isOpen ? number : undefined);
  }
  const value = typeof integer === 'number' ? integer : Number(BigInt.asIntN(64, integer));
  if (Number.isSafeInteger(value)) return value;
  return schema.isClamped ? Math.sign(value) * Number.MAX_SAFE_INTEGER : undefined;
}
