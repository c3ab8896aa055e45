import type { IncomingMessage, ServerResponse } from 'node:http';
import { beforeEach, describe, expect, test } from '@jest/globals';
import { ProgressWatchdog, type WatchedConnection } from '../../../../src/platform/runtime/progress-watchdog.ts';

const PROGRESS_BYTES_MIN = 10_000;
const LOOKS_MAX = 3;

class FakeSocket {
  bytesRead = 0;
  bytesWritten = 0;
  writableLength = 0;
  isCut = false;

  destroy(): never {
    this.isCut = true;
    return undefined as never;
  }
}

describe('the progress watchdog', () => {
  let look: () => void;
  let socket: FakeSocket;
  const req = { complete: false, readableFlowing: true };
  const res = { closed: false, writableEnded: false, writableNeedDrain: false, headersSent: false };

  beforeEach(() => {
    const watchdog = new ProgressWatchdog({
      intervalMs: 10_000,
      sentBytesMin: PROGRESS_BYTES_MIN,
      takingLooksMax: LOOKS_MAX,
    });
    socket = new FakeSocket();
    Object.assign(req, { complete: false, readableFlowing: true, socket });
    Object.assign(res, { closed: false, writableEnded: false, writableNeedDrain: false, headersSent: false });
    const connection: WatchedConnection = {
      socket,
      exchange: { req: req as unknown as IncomingMessage, res: res as unknown as ServerResponse },
    };
    look = () => {
      watchdog.look([connection]);
    };
  });

  test('cuts a client whose body stands still between two looks', () => {
    look();
    expect(socket.isCut).toBe(false);
    socket.bytesRead += PROGRESS_BYTES_MIN - 1;
    look();
    expect(socket.isCut).toBe(true);
  });

  test('leaves a slow client alone as long as its body moves', () => {
    for (let i = 0; i < 100; i++) {
      look();
      socket.bytesRead += PROGRESS_BYTES_MIN;
    }
    expect(socket.isCut).toBe(false);
  });

  test('cuts a client that does not take its answer: bytes that are only queued do not count', () => {
    req.complete = true;
    res.writableEnded = true;
    for (let i = 0; i <= LOOKS_MAX; i++) {
      expect(socket.isCut).toBe(false);
      socket.bytesWritten = socket.writableLength = 100_000 * i;
      look();
    }
    expect(socket.isCut).toBe(true);
  });

  test('sees a client that takes its answer in lumps', () => {
    req.complete = true;
    res.writableNeedDrain = true;
    for (let i = 0; i < 30; i++) {
      look();
      if (i % LOOKS_MAX === 0) socket.bytesWritten += 1;
    }
    expect(socket.isCut).toBe(false);
    for (let i = 0; i <= LOOKS_MAX; i++) look();
    expect(socket.isCut).toBe(true);
  });

  test('does not blame a client for a body that the node does not read on', () => {
    req.readableFlowing = false;
    for (let i = 0; i < 10; i++) look();
    expect(socket.isCut).toBe(false);
    req.readableFlowing = true;
    look();
    expect(socket.isCut).toBe(false);
    look();
    expect(socket.isCut).toBe(true);
  });

  test('never judges a client that waits for the node, or between requests', () => {
    req.complete = true;
    for (let i = 0; i < 10; i++) look();
    res.writableEnded = res.closed = true;
    for (let i = 0; i < 10; i++) look();
    expect(socket.isCut).toBe(false);
  });

  test('gives a request that just began a whole interval', () => {
    req.complete = true;
    look();
    req.complete = false;
    look();
    expect(socket.isCut).toBe(false);
  });
});
