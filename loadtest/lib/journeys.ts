/** Request sequences of the smoke and read-your-writes scenarios. */
import type { ReadAnswer, WriteAnswer } from './answers.ts';
import { KeyWatch, type ExpectedDigest, type Verdict } from './key-watch.ts';
import { payload } from './payload.ts';

export interface StoreClient {
  put(name: string, generation: number, body: ArrayBuffer): Promise<WriteAnswer>;
  get(name: string): Promise<ReadAnswer>;
  remove(name: string): Promise<WriteAnswer>;
  /** Verifies and then deletes the noncurrent versions of a key that only this client writes. */
  retireNoncurrent(name: string): void;
}

/** Receives read check results and timings. */
export interface Findings {
  verdict(result: Verdict): void;
  /** Records the latency of a read that immediately follows a write. */
  readYourWrite(milliseconds: number): void;
  now(): number;
}

/** Runs PUT, GET, DELETE, GET on a new key. */
export async function smokeJourney(
  client: StoreClient,
  recorder: Findings,
  digest: ExpectedDigest,
  key: string,
  size: number,
): Promise<void> {
  const checker = new KeyWatch(key, digest, { isOwn: true, initial: null });
  checker.wrote(1, await client.put(key, 1, payload(key, 1, size)));
  recorder.verdict(checker.judge(await client.get(key)));
  checker.wrote('absent', await client.remove(key));
  recorder.verdict(checker.judge(await client.get(key)));
  client.retireNoncurrent(key);
}

/** Runs PUT, GET, PUT, GET, DELETE, GET on a key that only this client writes. `round` is the zero-based iteration. */
export async function readYourWritesJourney(
  client: StoreClient,
  recorder: Findings,
  checker: KeyWatch,
  round: number,
  size: number,
): Promise<void> {
  const { key } = checker;
  for (const generation of [2 * round + 1, 2 * round + 2]) {
    checker.wrote(generation, await client.put(key, generation, payload(key, generation, size)));
    await readBack(client, recorder, checker);
  }
  checker.wrote('absent', await client.remove(key));
  await readBack(client, recorder, checker);
  client.retireNoncurrent(key);
}

async function readBack(client: StoreClient, recorder: Findings, checker: KeyWatch): Promise<void> {
  const startMs = recorder.now();
  const response = await client.get(checker.key);
  recorder.readYourWrite(recorder.now() - startMs);
  recorder.verdict(checker.judge(response));
}
