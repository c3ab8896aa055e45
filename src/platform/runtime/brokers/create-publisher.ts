/**
 * Runs each broker's client library on its own worker thread, which starts with the first message. Loading Kafka's
 * takes over a second of CPU time, and a malformed reply can make a library throw, loop or allocate without end.
 */
import { unescape } from 'node:querystring';
import { MessageChannel, Worker } from 'node:worker_threads';
import type { BrokerDefinition } from '../../../common/domain/targets/broker.ts';
import { toTargetId } from '../../../common/domain/targets/notification-target.ts';
import { BrokerError, type BrokerPublisher } from '../../../common/ports/broker-publisher.ts';
import { getTrustedAuthorities } from '../http/trust-store.ts';
import type { OpenRequest, SendReply, SendRequest } from './broker-worker.ts';
import { ReconnectingPublisher, type Send, type Session } from './reconnecting-publisher.ts';

const WORKER_URL = new URL(import.meta.url.endsWith('.ts') ? 'broker-worker.ts' : 'broker-worker.js', import.meta.url);

const CHECK_INTERVAL_MS = 250;
/** 40 seconds. Counting checks instead of time excludes pauses of the whole process. */
const MAX_SILENT_CHECKS = 160;
/** `resourceLimits` would not cover buffers, and exceeding it with one large allocation aborts the process. */
const MAX_MEMORY_BYTES = 256 * 2 ** 20;

/** By target ID. */
const threads = new Map<string, Worker>();

export function createBrokerPublisher(definition: BrokerDefinition): BrokerPublisher {
  const connect = (session: Session): Promise<Send> => Promise.resolve(openSession(definition, session));
  return new ReconnectingPublisher(connect, listSecrets(definition));
}

function startThread(id: string): Worker {
  const worker = new Worker(WORKER_URL, { name: id });
  let silentChecks = 0;
  const stop = (): void => {
    if (threads.get(id) === worker) threads.delete(id);
    clearInterval(timer);
    void worker.terminate();
  };
  const check = async (): Promise<void> => {
    if (++silentChecks > MAX_SILENT_CHECKS || (await measureMemory(worker)) > MAX_MEMORY_BYTES) stop();
  };
  const timer = setInterval(() => void check().catch(() => undefined), CHECK_INTERVAL_MS).unref();
  // If the thread ends, its ports close, which fails their sessions.
  worker
    .on('error', () => undefined)
    .on('message', () => (silentChecks = 0))
    .on('exit', stop)
    .unref();
  threads.set(id, worker);
  return worker;
}

/** Returns bytes. Rejects if the thread is not running. */
async function measureMemory(worker: Worker): Promise<number> {
  // This interrupts the thread, so it also works during an endless loop.
  const { used_heap_size: heapBytes, external_memory: bufferBytes } = await worker.getHeapStatistics();
  return heapBytes + bufferBytes;
}

/** Each session has its own message port. Closing it makes the thread destroy the connection. */
function openSession(definition: BrokerDefinition, { signal, index, fail }: Session): Send {
  signal.throwIfAborted();
  const id = toTargetId(definition);
  const worker = threads.get(id) ?? startThread(id);
  const { port1: port, port2 } = new MessageChannel();
  const request: OpenRequest = { definition, index, authorities: getTrustedAuthorities(), port: port2 };
  worker.postMessage(request, [port2]);
  const pending = new Map<number, PromiseWithResolvers<void>>();
  let nextSequence = 0;
  port.on('message', ({ sequence, error }: SendReply) => {
    if (sequence === null) return fail(new Error(error));
    if (error === null) pending.get(sequence)?.resolve();
    else pending.get(sequence)?.reject(new BrokerError(error, true));
    pending.delete(sequence);
  });
  port.on('close', () => fail(new Error("The client's thread hung or used too much memory"))).unref();
  signal.addEventListener('abort', () => port.close());
  return (message) => {
    const result = Promise.withResolvers<void>();
    pending.set(nextSequence, result);
    port.postMessage({ sequence: nextSequence++, message } satisfies SendRequest);
    return result.promise;
  };
}

function listSecrets(definition: BrokerDefinition): readonly string[] {
  switch (definition.type) {
    case 'kafka':
      return [definition.sasl?.password ?? ''];
    case 'amqp': {
      const { password } = new URL(definition.url);
      return [password, unescape(password)];
    }
    case 'nats':
      return [definition.password, definition.token, definition.credentials, definition.nkeySeed].map((it) => it ?? '');
  }
}
