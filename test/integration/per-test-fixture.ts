import { afterEach, beforeEach } from '@jest/globals';
import { HttpFixture } from './http-fixture.ts';

export let fixture: HttpFixture;

/** Starts a new `fixture` before each test of the calling file, and stops it afterward. */
export function useHttpFixture(): void {
  beforeEach(async () => {
    fixture = await HttpFixture.start();
  });
  afterEach(() => fixture.stop());
}

/** Replaces the current test's fixture with one that has these options. */
export async function restartFixture(options: Parameters<typeof HttpFixture.start>[0]): Promise<void> {
  await fixture.stop();
  fixture = await HttpFixture.start(options);
}
