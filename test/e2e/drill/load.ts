/** Creates, overwrites and deletes objects while the snapshots are taken, and decides which states may come back. */
import assert from 'node:assert/strict';
import { hash, randomBytes, randomInt } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import * as s3 from '@aws-sdk/client-s3';
import { uploadParts } from '../offsite/workload.ts';
import type { Entry } from './inventory.ts';

export const LOAD_PREFIX = 'load/';

interface Change {
  /** null for a delete. */
  readonly sha256: string | null;
  readonly isMultipart: boolean;
  outcome: 'before-backup' | 'acknowledged' | 'unknown';
}

export class Load {
  readonly bucket: string;
  readonly #histories = new Map<string, Change[]>();
  #hasBackupStarted = false;

  constructor(bucket: string) {
    this.bucket = bucket;
  }

  /** Changes random keys, one at a time, until `signal` aborts. Concurrent writers need different names. */
  async run(client: s3.S3Client, writerName: string, keyCount: number, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      await this.#change(client, `${LOAD_PREFIX}${writerName}/${randomInt(keyCount)}`);
      await sleep(50);
    }
  }

  markBackupStart(): void {
    this.#hasBackupStarted = true;
  }

  /**
   * Checks the guarantee at the top of docs/operations/snapshot-restore.md, and returns a summary.
   *
   * @throws AssertionError if a key has a state that it never had, or one that was replaced before the backup.
   */
  check(entries: readonly Entry[], isVersioned: boolean): string {
    for (const [key, history] of this.#histories) {
      const versions = entries.filter((entry) => entry.key === key);
      const current = versions.find(({ isLatest }) => isLatest)?.attributes['sha256'] ?? null;
      assert.ok(listAllowedStates(history, isVersioned).includes(current), `${this.bucket}/${key} has a wrong state.`);
      const hashes = versions.map(({ attributes }) => attributes['sha256'] ?? null);
      for (const { sha256, outcome } of isVersioned ? history : [])
        assert.ok(outcome !== 'before-backup' || hashes.includes(sha256), `${this.bucket}/${key} lost a version.`);
    }
    const changes = [...this.#histories.values()].flat();
    const [before, after] = ['before-backup', 'acknowledged'].map(
      (outcome) => changes.filter((change) => change.outcome === outcome).length,
    );
    assert.ok(before !== 0 && after !== 0, 'The load did not overlap the backup.');
    return `${this.#histories.size} keys, with ${before} changes before the first snapshot and ${after} after it`;
  }

  async #change(client: s3.S3Client, Key: string): Promise<void> {
    const [choice, Body, object] = [randomInt(8), randomBytes(1 + randomInt(20_000)), { Bucket: this.bucket, Key }];
    const [isDelete, isMultipart] = [choice < 2, choice === 2];
    const change: Change = { sha256: isDelete ? null : hash('sha256', Body), isMultipart, outcome: 'unknown' };
    this.#histories.set(Key, [...(this.#histories.get(Key) ?? []), change]);
    try {
      if (isDelete) await client.send(new s3.DeleteObjectCommand(object));
      else if (isMultipart) await uploadParts(client, object, Body);
      else await client.send(new s3.PutObjectCommand({ ...object, Body }));
      change.outcome = this.#hasBackupStarted ? 'acknowledged' : 'before-backup';
    } catch {
      // A request can fail while a node is paused. It may still be applied.
    }
  }
}

/** Returns SHA-256 digests, and null if the key may be absent. */
function listAllowedStates(history: readonly Change[], isVersioned: boolean): unknown[] {
  const lastSafe = history.findLastIndex(({ outcome }) => outcome === 'before-backup');
  const candidates = history.filter(({ outcome }, index) => index >= lastSafe || outcome === 'unknown');
  // A torn multipart object is dropped, and without versioning no snapshot may have the value that it replaced.
  const mayBeDropped = candidates.some(({ isMultipart, outcome }) => isMultipart && outcome !== 'before-backup');
  return [...candidates.map(({ sha256 }) => sha256), ...(lastSafe < 0 || (mayBeDropped && !isVersioned) ? [null] : [])];
}
