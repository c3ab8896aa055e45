import { ModelError } from '../domain/errors/model-error.ts';

/**
 * Compares the decoded bytes of a body with its declared length. A longer body fails before its end, because space was
 * reserved only for that length.
 *
 * @throws ModelError IncompleteBody
 */
export function checkBodyLength(byteCount: number, declared: number | null, isEnd: boolean): void {
  if (declared === null || byteCount === declared) return;
  if (byteCount > declared) throw new ModelError('IncompleteBody', 'The body is longer than its declared length.');
  if (isEnd)
    throw new ModelError('IncompleteBody', `The body has ${byteCount} bytes, but its declared length is ${declared}.`);
}
