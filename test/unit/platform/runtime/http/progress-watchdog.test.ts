import type { IncomingMessage, ServerResponse } from 'node:http';
import { beforeEach, describe, expect, test } from '@jest/globals';
import { HTTP_STALL_THRESHOLDS } from '../../../../../src/app/program/limits.ts';
import {
  ProgressWatchdog,
  type WatchedConnection,
} from '../../../../../src/platform/runtime/http/progress-watchdog.ts';

const MIN_PROGRESS_BYTES = 10_000;
const MAX_STALLED_CHECKS = 3;

class FakeSocket {
  bytesRead = 0;
  bytesWritten = 0;
  writableLength = 0;
  isDestroyed = false;

  destroy(): never {
    this.isDestroyed = true;
    return undefined as never;
  }
}

describe('ProgressWatchdog', () => {
  let check: () => void;
  let socket: FakeSocket;
  const req = { complete: false, readableFlowing: true, emit: () => false };
  const res = { closed: false, writableEnded: false, writableNeedDrain: false, headersSent: false };

  beforeEach(() => {
    const watchdog = new ProgressWatchdog({
      intervalMs: 10_000,
      sentBytesMin: MIN_PROGRESS_BYTES,
      stalledChecksMax: MAX_STALLED_CHECKS,
    });
    socket = new FakeSocket();
    Object.assign(req, { complete: false, readableFlowing: true, socket });
    Object.assign(res, { closed: false, writableEnded: false, writableNeedDrain: false, headersSent: false });
    const connection: WatchedConnection = {
      socket,
      exchange: { req: req as unknown as IncomingMessage, res: res as unknown as ServerResponse },
    };
    check = () => {
      watchdog.check([connection]);
    };
  });

  test('disconnects an upload that is below the minimum rate', () => {
    for (let i = 0; i <= MAX_STALLED_CHECKS; i++) {
      expect(socket.isDestroyed).toBe(false);
      socket.bytesRead += MIN_PROGRESS_BYTES / (MAX_STALLED_CHECKS + 1);
      check();
    }
    expect(socket.isDestroyed).toBe(true);
  });

  test('by default, an upload may pause for 55 seconds, and times out before 60', () => {
    const watchdog = new ProgressWatchdog(HTTP_STALL_THRESHOLDS);
    const connection = { socket, exchange: { req, res } } as unknown as WatchedConnection;
    let ms = 0;
    for (; !socket.isDestroyed && ms < 100_000; ms += HTTP_STALL_THRESHOLDS.intervalMs) watchdog.check([connection]);
    expect(ms).toBeGreaterThan(55_000);
    expect(ms).toBeLessThan(60_000);
  });

  test('keeps a slow upload that makes progress', () => {
    for (let i = 0; i < 100; i++) {
      check();
      socket.bytesRead += MIN_PROGRESS_BYTES / 2;
    }
    expect(socket.isDestroyed).toBe(false);
  });

  test('disconnects a stalled download, and counts neither queued nor received bytes as progress', () => {
    req.complete = true;
    res.writableEnded = true;
    for (let i = 0; i <= 2 * MAX_STALLED_CHECKS; i++) {
      expect(socket.isDestroyed).toBe(false);
      socket.bytesWritten = socket.writableLength = 100_000 * i;
      socket.bytesRead += 100;
      check();
    }
    expect(socket.isDestroyed).toBe(true);
  });

  test('keeps a client that reads 16 KiB/s from a full 4 MiB send buffer', () => {
    const watchdog = new ProgressWatchdog(HTTP_STALL_THRESHOLDS);
    Object.assign(res, { writableNeedDrain: true });
    const connection = { socket, exchange: { req, res } } as unknown as WatchedConnection;
    const burstBytes = 2 ** 22 / 3;
    for (let ms = 0; ms < 600_000; ms += HTTP_STALL_THRESHOLDS.intervalMs) {
      socket.bytesWritten = Math.floor(((ms / 1000) * 16 * 1024) / burstBytes) * burstBytes;
      watchdog.check([connection]);
    }
    expect(socket.isDestroyed).toBe(false);
  });

  test('keeps a download that progresses in bursts', () => {
    req.complete = true;
    res.writableNeedDrain = true;
    for (let i = 0; i < 30; i++) {
      check();
      if (i % MAX_STALLED_CHECKS === 0) socket.bytesWritten += 1;
    }
    expect(socket.isDestroyed).toBe(false);
    for (let i = 0; i <= 2 * MAX_STALLED_CHECKS; i++) check();
    expect(socket.isDestroyed).toBe(true);
  });

  test('does not penalize a client for server-side backpressure', () => {
    req.readableFlowing = false;
    for (let i = 0; i < 10; i++) check();
    expect(socket.isDestroyed).toBe(false);
    req.readableFlowing = true;
    for (let i = 0; i < MAX_STALLED_CHECKS; i++) check();
    expect(socket.isDestroyed).toBe(false);
    check();
    expect(socket.isDestroyed).toBe(true);
  });

  test('ignores clients that are waiting for the server or between requests', () => {
    req.complete = true;
    for (let i = 0; i < 10; i++) check();
    res.writableEnded = res.closed = true;
    for (let i = 0; i < 10; i++) check();
    expect(socket.isDestroyed).toBe(false);
  });

  test('gives a new request a full check interval to make progress', () => {
    req.complete = true;
    check();
    req.complete = false;
    check();
    expect(socket.isDestroyed).toBe(false);
  });
});
