/**
 * Runs three etcd members on loopback with peer TLS, matching the dht setup. Requests use the JSON gateway so that one
 * client can measure both systems.
 */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';
import { reservePorts, waitUntil } from '../support/real-cluster.ts';
import type { LoadTarget } from './http-load.ts';
import { BODY, KEY_COUNT } from './small-objects.ts';

const MEMBER_COUNT = 3;
const VALUE = BODY.toString('base64');

export interface Etcd {
  readonly targets: readonly LoadTarget[];
  readonly pids: readonly number[];
  readonly stop: () => Promise<void>;
}

/** Returns null if etcd is not on the PATH. */
export async function startEtcd(): Promise<Etcd | null> {
  if (spawnSync('etcd', ['--version']).status !== 0) return null;
  const directory = await mkdtemp(path.join(os.tmpdir(), 'dht-etcd-'));
  const ports = await reservePorts(2 * MEMBER_COUNT);
  const members = Array.from({ length: MEMBER_COUNT }, (_, i) => ({
    name: `m${i}`,
    port: ports[i] as number,
    peerUrl: `https://127.0.0.1:${ports[MEMBER_COUNT + i] as number}`,
  }));
  const children = members.map(({ name, port, peerUrl }) =>
    spawn(
      'etcd',
      Object.entries({
        name,
        'data-dir': path.join(directory, name),
        'listen-client-urls': `http://127.0.0.1:${port}`,
        'advertise-client-urls': `http://127.0.0.1:${port}`,
        'listen-peer-urls': peerUrl,
        'initial-advertise-peer-urls': peerUrl,
        'initial-cluster': members.map((member) => `${member.name}=${member.peerUrl}`).join(','),
        'peer-auto-tls': 'true',
        'quota-backend-bytes': String(8 * 2 ** 30),
      }).map(([flag, value]) => `--${flag}=${value}`),
      { stdio: 'ignore' },
    ),
  );
  const stop = async (): Promise<void> => {
    const exits = children.filter((child) => child.exitCode === null).map((child) => once(child, 'exit'));
    for (const child of children) child.kill('SIGKILL');
    await Promise.all(exits);
    await rm(directory, { recursive: true, force: true });
  };
  try {
    for (const { port } of members)
      await waitUntil(
        async () => (await fetch(`http://127.0.0.1:${port}/health`).catch(() => null))?.ok === true,
        30_000,
        'etcd is ready',
      );
  } catch (error) {
    await stop();
    throw error;
  }
  return { targets: members.map(({ port }) => ({ port })), pids: children.map((child) => child.pid ?? 0), stop };
}

const buildPostRequest = (route: string, body: object): Buffer => {
  const text = JSON.stringify(body);
  return Buffer.from(`POST ${route} HTTP/1.1\r\nhost: localhost\r\ncontent-length: ${text.length}\r\n\r\n${text}`);
};
const encodeKey = (i: number): string => Buffer.from(`bench/${i}`).toString('base64');

export const buildEtcdPutRequest = (i: number): Buffer =>
  buildPostRequest('/v3/kv/put', { key: encodeKey(i % KEY_COUNT), value: VALUE });

export const createEtcdGetRequestBuilder =
  (writtenKeyCount: number) =>
  (i: number): Buffer =>
    buildPostRequest('/v3/kv/range', { key: encodeKey(i % Math.min(writtenKeyCount, KEY_COUNT)) });
