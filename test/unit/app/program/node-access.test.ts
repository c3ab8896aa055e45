import { expect, test } from '@jest/globals';
import { checkBootstrapKey, getNodeAccess } from '../../../../src/app/program/node-access.ts';
import { parseNodeSettings, parseSettings } from '../../../../src/config/parse-settings.ts';
import type { NodeSettings } from '../../../../src/config/settings.ts';

const ROOT_KEY = { DHT_ROOT_ACCESS_KEY: 'root', DHT_ROOT_SECRET_KEY: 'secret-of-the-root' };
const DEVELOPMENT = '--anonymous --until-first-key';
const TWO_NODES = '--join localhost:7400,localhost:7401 --bootstrap-expect 2';

function parse(flags: string, environment = {}): NodeSettings {
  const outcome = parseSettings(flags.split(' ').filter(Boolean), environment);
  if (outcome.kind !== 'settings') throw new Error(JSON.stringify(outcome));
  return outcome.settings;
}

test.each([
  ['', 'cluster-keys'],
  ['--until-first-key', 'cluster-keys'],
  ['--anonymous', 'anonymous'],
  ['--anonymous --http-listen ::', 'anonymous'],
  [DEVELOPMENT, 'until-first-key'],
  [`${DEVELOPMENT} --http-listen ::`, 'cluster-keys'],
  [`${DEVELOPMENT} --admin-listen 0.0.0.0 --cluster-secret-file secret`, 'cluster-keys'],
  [`${DEVELOPMENT} --host a.example --insecure-transport`, 'cluster-keys'],
])('the flags %j select the access %s, unless there is a root key', (flags, access) => {
  expect([getNodeAccess(parse(flags)), getNodeAccess(parse(flags, ROOT_KEY))]).toEqual([access, 'root-key']);
});

test.each([
  { flags: '', isDrive: false },
  { flags: '--join localhost:7400', isDrive: false },
  { flags: TWO_NODES, isDrive: true },
  { flags: `${TWO_NODES} --http-listen ::`, isDrive: false },
])('bootstrapping with $flags needs a root key or --anonymous (drive: $isDrive)', ({ flags, isDrive }) => {
  expect(checkBootstrapKey(parse(flags), isDrive)?.message).toMatch(/DHT_ROOT_ACCESS_KEY.*--anonymous/);
  expect(checkBootstrapKey(parse(flags, ROOT_KEY), isDrive)).toBeNull();
  expect(checkBootstrapKey(parse(`${flags} --anonymous`), isDrive)).toBeNull();
});

test('a node without a key may bootstrap on loopback together with a node that could have one', () => {
  expect(checkBootstrapKey(parse(TWO_NODES), false)).toBeNull();
});

test.each([
  ['--anonymous', ROOT_KEY, 'invalid'],
  ['--anonymous --root-key-file key', {}, 'invalid'],
  ['--port 7400', { ...ROOT_KEY, DHT_ANONYMOUS: 'true' }, 'invalid'],
  ['--anonymous --data-dir a,b,c', ROOT_KEY, 'invalid'],
  ['--anonymous', {}, 'settings'],
  ['--anonymous=false', ROOT_KEY, 'settings'],
  [DEVELOPMENT, ROOT_KEY, 'settings'],
])('dht node %s with the variables %j yields %s', (flags, environment, kind) => {
  expect(parseNodeSettings(flags.split(' '), environment).kind).toBe(kind);
});
