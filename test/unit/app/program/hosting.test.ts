/** The commands that the console shows to whoever adds or removes a node. */
import { expect, test } from '@jest/globals';
import { parseSettings } from '../../../../src/app/config/parse-settings.ts';
import type { Hosting } from '../../../../src/api/admin/ring-changes.ts';
import { hostingOf } from '../../../../src/app/program/hosting.ts';

function hosting(args: readonly string[], environment: Readonly<Record<string, string>> = {}): Hosting {
  const outcome = parseSettings(args, environment);
  if (outcome.kind !== 'settings') throw new Error(JSON.stringify(outcome));
  return hostingOf(outcome.settings, ['dht'], () => 7400);
}

test('a node beside this one gets the next port, and the secret by its file', () => {
  const { next, removal } = hosting(['--data-dir', '/my data', '--cluster-secret-file', '/s']);
  const members = ['localhost:7400', 'localhost:7403', 'other:7500'];
  expect(next('', members)).toEqual({
    name: 'localhost:7404',
    command:
      "dht node --host localhost --port 7404 --http-port 0 --admin-port 0 --data-dir '/my data' " +
      '--cluster-secret-file /s --join localhost:7400',
    isElsewhere: false,
  });
  expect(removal('localhost:7400', members)).toBeNull();
});

test('a node on another machine is told where the ring is, and never the secret itself', () => {
  const secret = 'a8d0e6c1b2f34957a8d0e6c1b2f34957';
  const { next } = hosting(['--host', 'a.example'], { DHT_CLUSTER_SECRET: secret });
  expect(next('b.example', ['a.example:7400'])).toEqual({
    name: 'b.example:7400',
    command: 'npx dht node --host b.example --cluster-secret-file secret --join a.example:7400',
    isElsewhere: true,
  });
  expect(next("b'; rm -rf", []).command).toContain(`--host 'b'\\''; rm -rf'`);
});

test('a pod comes and goes by the number of replicas, the last one first', () => {
  const { next, removal } = hosting(['--host', 'dht-0'], {
    DHT_KUBERNETES_NAMESPACE: 'files',
    DHT_KUBERNETES_STATEFUL_SET: 'dht',
    DHT_KUBERNETES_SECRET: 'dht-cluster',
  });
  const members = ['dht-0:7400', 'dht-2:7400', 'dht-1:7400'];
  const scaled = 'helm upgrade dht ./charts/dht --namespace files --reset-then-reuse-values --set replicaCount=';
  expect(next('', members)).toEqual({ name: 'dht-3:7400', command: `${scaled}4`, isElsewhere: false });
  expect(removal('dht-2:7400', members)).toEqual({ command: `${scaled}2` });
  expect(removal('dht-0:7400', members)).toMatchObject({ refusal: expect.stringContaining('which is dht-2.') });
});
