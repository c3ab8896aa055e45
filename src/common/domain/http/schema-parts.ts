/**
 * The parts that the response bodies of the JSON APIs share. Each `*-types.ts` file in this folder has the schemas of
 * one subject, for the server, the CLI and the console. The OpenAPI document is generated from them. The console page
 * must use `import type`, to keep zod out of its bundle.
 */
import * as z from 'zod';
import { ERRORS } from '../errors/error-catalog.ts';

export type DeepReadonly<T> = T extends object ? { readonly [Key in keyof T]: DeepReadonly<T[Key]> } : T;
export type InferJson<Schema> = DeepReadonly<z.infer<Schema>>;

export const string = z.string();
export const strings = z.array(string);
export const int = z.int();
export const number = z.number();
export const boolean = z.boolean();
export const timestamp = z.iso.datetime();
export const s3Actions = strings.describe('S3 actions that the caller is allowed to perform.');

/** @see [RFC 9457] "Problem Details for HTTP APIs" */
export const problemSchema = z.object({
  type: string,
  title: string,
  status: int,
  code: z.enum(Object.keys(ERRORS)),
  detail: string,
  retryable: boolean,
  requestId: string,
  outcome: z.enum(['not-applied', 'unknown']).optional().describe('Whether a failed write may have been applied.'),
  currentEtag: string.nullish().describe('After a failed precondition. Null if the object does not exist.'),
  currentVersion: string.nullish().describe('The x-dht-version token that goes with currentEtag.'),
  name: string.nullish().describe('For form uploads, the file that failed.'),
  parts: z.array(z.looseObject({})).optional().describe('For form uploads, the result of each part.'),
});

export const nextCursor = string.nullable().describe('The cursor of the next page, or null if there is none.');

export const lostNames = strings
  .optional()
  .describe('The names in this page whose records are lost. Absent if there are none.');

export const count = int.min(0);
