/** Composable binary codecs, shared by peer messages and log records. */
import type { Ballot } from '../domain/registers/ballot.ts';
import { DecodeError, type BinaryReader } from './binary-reader.ts';
import type { BinaryWriter } from './binary-writer.ts';

/** Encodes and decodes a value. `read` throws DecodeError if the input is malformed. */
export interface Codec<In, Out = In> {
  readonly isBody?: false;
  readonly write: (writer: BinaryWriter, value: In) => void;
  readonly read: (reader: BinaryReader) => Out;
}

export type ValueOf<C> = C extends { read: (...args: never) => infer T } ? T : never;
export type FieldValues<F> = { readonly [Name in keyof F]: ValueOf<F[Name]> };

export const bool: Codec<boolean> = { write: (writer, value) => writer.bool(value), read: (reader) => reader.bool() };
export const u8: Codec<number> = { write: (writer, value) => writer.u8(value), read: (reader) => reader.u8() };
export const u16: Codec<number> = { write: (writer, value) => writer.u16(value), read: (reader) => reader.u16() };
export const u32: Codec<number> = { write: (writer, value) => writer.u32(value), read: (reader) => reader.u32() };
export const u64: Codec<number> = { write: (writer, value) => writer.u64(value), read: (reader) => reader.u64() };
/** A `u64` for an extrapolated value. It saturates, so that a wild estimate cannot make a message invalid. */
export const estimate: Codec<number> = {
  write: (writer, value) => writer.u64(Math.min(value, Number.MAX_SAFE_INTEGER)),
  read: u64.read,
};
export const f64: Codec<number> = { write: (writer, value) => writer.f64(value), read: (reader) => reader.f64() };
export const ballot: Codec<Ballot> = {
  write: (writer, value) => writer.ballot(value),
  read: (reader) => reader.ballot(),
};

export const blob: Codec<Buffer> = {
  write: (writer, value) => writer.bytes(value),
  read: (reader) => reader.bytes(reader.remaining),
};

export function text(maxBytes?: number): Codec<string> {
  return { write: (writer, value) => writer.text(value), read: (reader) => reader.text(maxBytes) };
}

export function hex<T extends string = string>(byteCount: number): Codec<NoInfer<T>> {
  return { write: (writer, value) => writer.hex(value, byteCount), read: (reader) => reader.hex(byteCount) as T };
}

/** An enum, encoded as the value's one-byte index in `values`. */
export function oneOf<const T extends string>(values: readonly T[]): Codec<T> {
  return {
    write: (writer, value) => writer.u8(values.indexOf(value)),
    read: (reader) => {
      const index = reader.u8();
      const value = values[index];
      if (value !== undefined) return value;
      throw new DecodeError(`invalid enum index ${index}; expected one of ${values.join(', ')}`);
    },
  };
}

export function optional<T>({ write, read }: Codec<T>): Codec<T | null> {
  return { write: (writer, value) => writer.optional(value, write), read: (reader) => reader.optional(read) };
}

/** @param minItemBytes - Bounds the count by the remaining input before allocating. */
export function list<T>({ write, read }: Codec<T>, maxCount: number, minItemBytes: number): Codec<readonly T[]> {
  return {
    write: (writer, items) => writer.list(items, write),
    read: (reader) => reader.list(maxCount, minItemBytes, read),
  };
}

/** An object whose fields are encoded in declaration order. */
export function struct<F extends Record<string, Codec<never, unknown>>>(fields: F): Codec<FieldValues<F>> {
  const codecs = Object.entries(fields) as [string, Codec<unknown>][];
  return {
    write: (writer, value: Record<string, unknown>) => {
      for (const [fieldName, codec] of codecs) codec.write(writer, value[fieldName]);
    },
    read: (reader) => {
      const value: Record<string, unknown> = {};
      for (const [fieldName, codec] of codecs) value[fieldName] = codec.read(reader);
      return value as FieldValues<F>;
    },
  };
}

/** A number that fails to decode unless it satisfies `isValid`. */
export function checked(codec: Codec<number>, label: string, isValid: (value: number) => boolean): Codec<number> {
  return {
    write: codec.write,
    read: (reader) => {
      const value = codec.read(reader);
      if (!isValid(value)) throw new DecodeError(`${label} ${value} is out of range`);
      return value;
    },
  };
}
