/** The recent commits that a node has coordinated, as fetched for ListenBucketNotification. Traces use it too. */

export const MAX_CHANGES_PER_PAGE = 2_000;
export const MAX_CHANGE_BYTES = 16 * 1024;

export interface ChangePage {
  /** Pass it to the same node to get the next page. */
  readonly cursor: number;
  /** JSON documents, oldest first. Only the object model interprets them. */
  readonly changes: readonly string[];
}

export interface FeedMember {
  readonly nodeId: string;
  /** HOST:PORT */
  readonly name: string;
  readonly host?: string;
  /** HOST:/path */
  readonly drive?: string;
}

/** Starts or continues recording a feed. Cursor 0 returns no changes, only the current position. */
export type ChangeReader = (feed: string, cursor: number) => ChangePage;

/** Returns a page from each member that replies, by node ID. A member without a cursor is sent 0. */
export type ChangeFetcher = (
  feed: string,
  cursors: ReadonlyMap<string, number>,
) => Promise<ReadonlyMap<string, ChangePage>>;
