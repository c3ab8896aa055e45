/** Checks that the settings in the Dockerfile and compose.yaml are valid and expose the gateway. */
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { expect, test } from '@jest/globals';
import { parse } from 'yaml';
import { getBindInterfaces, parseSettings } from '../../../src/config/parse-settings.ts';

interface Compose {
  readonly services: Readonly<Record<string, { readonly environment: Readonly<Record<string, string>> }>>;
}

const ROOT = path.resolve(import.meta.dirname, '../../..');
const USER_VARIABLES: Readonly<Record<string, string>> = {
  DHT_CLUSTER_SECRET: '0123456789abcdef'.repeat(4),
  DHT_ROOT_ACCESS_KEY: 'root',
  DHT_ROOT_SECRET_KEY: 'root-secret',
};
const text = readFileSync(path.join(ROOT, 'compose.yaml'), 'utf8');
const { services } = parse(text, { merge: true }) as Compose;
const environments = Object.entries(services).map(([name, { environment }]) => [name, environment] as const);

test.each(environments)(
  'compose.yaml service %s has valid settings and listens on all interfaces',
  (name, environment) => {
    const entries = Object.entries(environment).map(([key, value]) => [
      key,
      value.replace(/\$\{(\w+):\?.*\}/, (_, variable: string) => USER_VARIABLES[variable] ?? ''),
    ]);
    const outcome = parseSettings([], Object.fromEntries(entries) as Record<string, string>);
    if (outcome.kind !== 'settings') throw new Error(JSON.stringify(outcome));
    expect(outcome.settings).toMatchObject({ host: name, rootAccessKey: 'root', bootstrapExpect: 3 });
    expect(outcome.settings.join.map(({ host }) => host)).toEqual(environments.map(([host]) => host));
    expect(getBindInterfaces(outcome.settings)).toMatchObject({ listen: '::', httpListen: '::' });
  },
);

test('the image binds the gateway to all interfaces even if no host name is set', () => {
  const dockerfile = readFileSync(path.join(ROOT, 'Dockerfile'), 'utf8');
  const environment = [...dockerfile.matchAll(/^(?:ENV| {3}) (DHT_\w+)=(\S+)/gm)].map(([, name, value]) => [
    name,
    value,
  ]);
  const outcome = parseSettings([], Object.fromEntries(environment) as Record<string, string>);
  if (outcome.kind !== 'settings') throw new Error(JSON.stringify(outcome));
  expect(getBindInterfaces(outcome.settings)).toMatchObject({ listen: '127.0.0.1', httpListen: '::' });
});
