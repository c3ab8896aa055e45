import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { expect, test } from '@jest/globals';
import { countTransferredBytes } from '../../../src/common/pacing/socket-progress.ts';

const MIB = 2 ** 20;
/** Far more than the kernel buffers of both sides hold. */
const WRITE_BYTES = 128 * MIB;

test('a pending plaintext write counts as far as the kernel has accepted it', async () => {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [socket] = (await once(server, 'connection')) as [Socket];
  const readUpTo = async (totalBytes: number): Promise<void> => {
    while (client.bytesRead < totalBytes) if (client.read() === null) await once(client, 'readable');
  };
  try {
    socket.write(Buffer.alloc(WRITE_BYTES));
    socket.write(Buffer.alloc(MIB));

    await readUpTo(16 * MIB);
    expect(countTransferredBytes(socket)).toBeGreaterThanOrEqual(16 * MIB);
    expect(countTransferredBytes(socket)).toBeLessThan(WRITE_BYTES);

    await readUpTo(WRITE_BYTES + MIB);
    expect(countTransferredBytes(socket)).toBe(WRITE_BYTES + MIB);
  } finally {
    client.destroy();
    socket.destroy();
    server.close();
  }
});
