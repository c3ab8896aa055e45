import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { describe, expect, test } from '@jest/globals';
import { runClosedLoop } from '../../bench/compare/load.ts';
import { createWorkloads } from '../../bench/compare/rows/workloads.ts';
import { S3Client, WrongBodyError } from '../../bench/compare/s3-client.ts';
import { StoredObjects } from '../../bench/compare/stored-objects.ts';
import { CERTIFICATE, CERTIFICATE_KEY, RENEWED_CERTIFICATE } from '../../support/gateway-certificate.ts';

describe('runClosedLoop', () => {
  const LIMITS = { concurrency: 1, seconds: 1, minOperations: 1, maxOperations: Infinity };

  /** Every operation takes 300 ms. */
  function run(limits: Partial<typeof LIMITS>, getError: (n: number) => Error | null = () => null): Promise<unknown> {
    let count = 0;
    const operate = (): Promise<void> => {
      const error = getError(count++);
      return error === null ? Promise.resolve() : Promise.reject(error);
    };
    return runClosedLoop(operate, { ...LIMITS, ...limits }, () => 300 * count);
  }

  test('counts the time of the last operation, which ends late', async () => {
    expect(await run({})).toEqual({ operations: 4, seconds: 1.2 });
  });

  test('operation limits take precedence over the duration', async () => {
    expect(await run({ minOperations: 9 })).toMatchObject({ operations: 9 });
    expect(await run({ maxOperations: 2, concurrency: 8 })).toMatchObject({ operations: 2 });
  });

  test('fails on the first error, and starts no further operation', async () => {
    let last = 0;
    const getError = (n: number): Error | null => ((last = n) === 1 ? new Error('busy') : null);
    await expect(run({ concurrency: 2, minOperations: 100 }, getError)).rejects.toThrow('busy');
    expect(last).toBeLessThan(4);
  });
});

describe('S3Client', () => {
  async function withClient<T>(
    server: Server,
    use: (client: S3Client) => Promise<T>,
    certificate?: string,
  ): Promise<T> {
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const { port } = server.address() as AddressInfo;
    const client = new S3Client([`127.0.0.1:${port}`], { id: 'id', secret: 's' }, certificate);
    try {
      return await use(client);
    } finally {
      await client.close();
      server.close();
    }
  }

  function receive(status: number, body: string, expected?: string): Promise<unknown> {
    const server = createServer((_, response) => response.writeHead(status).end(body));
    return withClient(server, (client) =>
      client.send({ method: 'GET', key: 'k', ...(expected !== undefined && { expected: Buffer.from(expected) }) }),
    );
  }

  test.each(['GET', 'HEAD'] as const)('reuses its connections for %s, as the SDKs do', async (method) => {
    let connections = 0;
    const server = createServer((_, response) => response.writeHead(200, { 'content-length': 0 }).end());
    server.on('connection', () => connections++);
    await withClient(server, async (client) => {
      for (let i = 0; i < 20; i++) await client.send({ method, key: 'k' });
    });
    expect(connections).toBeLessThanOrEqual(2);
  });

  test('uses TLS with a certificate, and trusts no other', async () => {
    const get = (trusted: string): Promise<unknown> => {
      const server = createTlsServer({ cert: CERTIFICATE, key: CERTIFICATE_KEY }, (_, response) => response.end('abc'));
      return withClient(server, (client) => client.send({ method: 'GET', key: 'k' }), trusted);
    };
    await expect(get(CERTIFICATE)).resolves.toMatchObject({ text: 'abc' });
    await expect(get(RENEWED_CERTIFICATE)).rejects.toThrow('certificate');
  });

  test.each([
    ['Versioned PUT 64 KiB', 'x-amz-version-id', 'v1'],
    ['PUT 2 MiB, SSE-S3', 'x-amz-server-side-encryption', 'AES256'],
  ])(
    'the row "%s" aborts if the response lacks %s',
    async (label, header, value) => {
      const workload = createWorkloads('').find((candidate) => candidate.label === label);
      const cli = { directory: '', run: () => Promise.resolve() };
      const operate = (headers: Record<string, string>): Promise<unknown> => {
        const server = createServer((request, response) => {
          request.resume().on('end', () => response.writeHead(200, headers).end());
        });
        return withClient(server, async (client) =>
          workload?.operate({ client, stored: new StoredObjects(client, 0), cli }, 0),
        );
      };
      await operate({ [header]: value });
      await expect(operate({})).rejects.toThrow(WrongBodyError);
    },
    60_000,
  );

  test('accepts the expected body', async () => {
    await expect(receive(200, 'abc', 'abc')).resolves.toBeDefined();
  });

  test.each(['abd', 'ab', 'abcd', ''])('rejects the body "%s" in place of "abc"', async (body) => {
    await expect(receive(200, body, 'abc')).rejects.toThrow(WrongBodyError);
  });

  test('rejects an error status, and an error document with status 200', async () => {
    await expect(receive(503, 'abc', 'abc')).rejects.toThrow('Status 503');
    await expect(receive(200, '<Error></Error>')).rejects.toThrow('Status 200');
  });
});
