/** Validates and changes the optional properties of an access key. */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { KeyAttributes } from './access-key-store.ts';
import { requireValidPolicy } from './policies.ts';

/** An omitted property keeps its value, and null removes it. */
export type KeyAttributeChange = { readonly [Name in keyof KeyAttributes]?: KeyAttributes[Name] | null | undefined };

const MAX_NAME_LENGTH = 64;
const MAX_DESCRIPTION_LENGTH = 256;

/** @throws DhtError DHT_ERR_REQUEST_INVALID */
export function validateAttributes({ policy, writtenPolicy, name, description }: KeyAttributeChange): void {
  if (typeof policy === 'string') requireValidPolicy(policy, writtenPolicy);
  validateText('name', name ?? '', MAX_NAME_LENGTH);
  validateText('description', description ?? '', MAX_DESCRIPTION_LENGTH);
}

/** Returns only the attributes of `key`, with the change applied. */
export function pickAttributes(key: KeyAttributes, change: KeyAttributeChange = {}): KeyAttributes {
  const { policy = key.policy, isDisabled = key.isDisabled, name = key.name, description = key.description } = change;
  const { writtenPolicy } = change.policy === undefined ? key : change;
  return {
    ...(policy !== undefined && policy !== null && { policy }),
    ...(writtenPolicy && { writtenPolicy }),
    ...(isDisabled === true && { isDisabled }),
    ...(name && { name }),
    ...(description && { description }),
  };
}

function validateText(label: string, text: string, maxLength: number): void {
  if (text.length > maxLength || /\p{Cc}/u.test(text))
    throw new DhtError(
      'DHT_ERR_REQUEST_INVALID',
      `The ${label} of an access key has at most ${maxLength} characters and no control characters.`,
    );
}
