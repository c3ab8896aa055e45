/**
 * Identities. All are random or hashed, fixed-width lower-case hex, so that they compare as strings and are 16 bytes
 * on the wire; the brand keeps one kind from being passed as another.
 *
 * - NodeId: 128 random bits created with an empty disk. An empty disk means a new NodeId, so a wiped node never votes
 *   with promises it forgot.
 * - ClusterId: the NodeId of the founder. - BodyId: names an immutable body.
 * - OpId: names one write of one client. Its first 24 digits are the client's name for it, the last 8 a fingerprint of
 *   what is written, so that a record's history tells a write that is sent again from another one under the same name.
 */
declare const brand: unique symbol;
export type Brand<T, B extends string> = T & { readonly [brand]: B };

export type NodeId = Brand<string, 'NodeId'>;
export type ClusterId = Brand<string, 'ClusterId'>;
export type BodyId = Brand<string, 'BodyId'>;
export type OpId = Brand<string, 'OpId'>;

/** Number of a layout; grows by one with each decision. 0: no layout yet. */
export type Epoch = number;

/** Hex digits of every id here: 16 bytes. */
export const ID_HEX_LENGTH = 32;

/** Digits of an OpId that name the operation; the rest is the fingerprint of the request. */
const OPERATION_DIGITS = 24;

const ID = /^[0-9a-f]{32}$/;

/** Whether the text has the shape of an id: 32 lower-case hex digits. */
export function isIdText(text: string): boolean {
  return ID.test(text);
}

/** The client's name for the operation, without the fingerprint of the request. */
export function operationOf(opId: OpId): string {
  return opId.slice(0, OPERATION_DIGITS);
}

/** The id with another fingerprint: at least 8 hex digits. */
export function withFingerprint(opId: OpId, fingerprint: string): OpId {
  return (operationOf(opId) + fingerprint.slice(0, ID_HEX_LENGTH - OPERATION_DIGITS)) as OpId;
}
