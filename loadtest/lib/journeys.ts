/**
 * Request sequences ("user journeys") of the smoke and read-your-writes scenarios. A `generation` is the sequence
 * number of a write to a key, and determines the payload of that write.
 */
import type { ReadResult, WriteResult } from './responses.ts';
import { KeyChecker, type ExpectedDigest, type CheckResult } from './key-checker.ts';
import { generatePayload } from './payload.ts';

export interface StoreClient {
  put(name: string, generation: number, body: ArrayBuffer): Promise<WriteResult>;
  get(name: string): Promise<ReadResult>;
  remove(name: string): Promise<WriteResult>;
  /** Verifies and then deletes the noncurrent versions of a key that only this client writes. */
  verifyAndPruneNoncurrent(name: string): void;
}

/** Receives read check results and timings. */
export interface ResultRecorder {
  recordCheck(result: CheckResult): void;
  /** Records the latency of a read that immediately follows a write. */
  recordReadLatency(milliseconds: number): void;
  now(): number;
}

/** Runs PUT, GET, DELETE, GET on a new key. */
export async function runSmokeJourney(
  client: StoreClient,
  recorder: ResultRecorder,
  digest: ExpectedDigest,
  key: string,
  size: number,
): Promise<void> {
  const checker = new KeyChecker(key, digest, { isExclusive: true, initial: null });
  checker.recordWrite(1, await client.put(key, 1, generatePayload(key, 1, size)));
  recorder.recordCheck(checker.checkRead(await client.get(key)));
  checker.recordWrite('absent', await client.remove(key));
  recorder.recordCheck(checker.checkRead(await client.get(key)));
  client.verifyAndPruneNoncurrent(key);
}

/** Runs PUT, GET, PUT, GET, DELETE, GET on a key that only this client writes. `round` is the zero-based iteration. */
export async function runReadYourWritesJourney(
  client: StoreClient,
  recorder: ResultRecorder,
  checker: KeyChecker,
  round: number,
  size: number,
): Promise<void> {
  const { key } = checker;
  for (const generation of [2 * round + 1, 2 * round + 2]) {
    checker.recordWrite(generation, await client.put(key, generation, generatePayload(key, generation, size)));
    await readBack(client, recorder, checker);
  }
  checker.recordWrite('absent', await client.remove(key));
  await readBack(client, recorder, checker);
  client.verifyAndPruneNoncurrent(key);
}

async function readBack(client: StoreClient, recorder: ResultRecorder, checker: KeyChecker): Promise<void> {
  const startMs = recorder.now();
  const response = await client.get(checker.key);
  recorder.recordReadLatency(recorder.now() - startMs);
  recorder.recordCheck(checker.checkRead(response));
}
