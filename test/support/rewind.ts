import type { ObjectModel } from '../../src/model/object-model.ts';
import type { RewindResult, RewindCursor, RewindRequest } from '../../src/model/objects/rewind.ts';
import { authorizeOwner } from './object-model-factory.ts';
import { BUCKET } from './store-fixture.ts';

export type RewindOptions = Pick<RewindRequest, 'toMs' | 'start'> &
  Partial<RewindRequest> & { readonly onPage?: () => void };

/** Runs every page of a rewind of the test bucket, with full permissions. */
export async function runRewind({ rewinds }: ObjectModel, options: RewindOptions): Promise<RewindResult[]> {
  const authorize: RewindRequest['authorize'] = (_, key) => Promise.resolve(authorizeOwner(BUCKET, key));
  const results: RewindResult[] = [];
  let cursor: RewindCursor | null = null;
  do {
    const request: RewindRequest = { prefix: '', deletesNewer: false, authorize, ...options, cursor };
    const page = await rewinds.runPage(authorizeOwner(BUCKET, ''), request);
    options.onPage?.();
    results.push(...page.results);
    cursor = page.next;
  } while (cursor !== null);
  return results;
}
