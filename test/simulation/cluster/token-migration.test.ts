import { expect, test } from '@jest/globals';
import { DEFAULT_SETTINGS } from '../../../src/app/config/settings.ts';
import { startBackgroundWork } from '../../../src/app/program/serve.ts';
import type { AuthRecord } from '../../../src/iam/identity/auth-record.ts';
import { AUTH_REQUIRED_NAME } from '../../../src/documents/reserved-names.ts';
import { SimLog } from '../harness/sim-log.ts';
import { runAtScale } from '../scale/scale-cluster.ts';

// The operator may have stored another root key in the Secret, which the token would revoke.
test('a token of release 0.3.0 becomes the current root key only after the Secret has accepted it', async () => {
  const records = await runAtScale(1, async (cluster) => {
    const { node, services } = cluster.getNode(0);
    const { documents, scope } = services.store;
    const secretUpdate = Promise.withResolvers<void>();
    const provisioning = { hasSecret: true, whenRestored: Promise.resolve(), dropSecondSecret() {}, refuse() {} };
    startBackgroundWork(
      DEFAULT_SETTINGS,
      node,
      { ...provisioning, services, migrateToken: () => secretUpdate.promise },
      { scope, log: new SimLog(() => undefined, {}) },
    );
    const readRecord = async (): Promise<AuthRecord> => {
      await cluster.sim.clock.sleep(5_000);
      return (await documents.read(AUTH_REQUIRED_NAME))?.value as AuthRecord;
    };
    const before = await readRecord();
    secretUpdate.resolve();
    return [before, await readRecord()];
  });
  expect(records.map(({ current }) => current)).toEqual([undefined, expect.any(String)]);
});
