/** Importing this module starts a new `HttpFixture` before each test of the file, and stops it afterward. */
import { afterEach, beforeEach } from '@jest/globals';
import { HttpFixture } from './http-fixture.ts';

export let fixture: HttpFixture;

beforeEach(async () => {
  fixture = await HttpFixture.start();
});

afterEach(() => fixture.stop());

/** Replaces the current test's fixture with one that has these options. */
export async function restartFixture(options: Parameters<typeof HttpFixture.start>[0]): Promise<void> {
  await fixture.stop();
  fixture = await HttpFixture.start(options);
}
