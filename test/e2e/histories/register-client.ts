/**
 * One client of the ring over /v1: one operation at a time, through a node of its choice, each recorded with what the
 * answer allows to conclude. Some writes are tried again under one Idempotency-Key after an answer that isn't final, as
 * the command line does it; they are one operation, from the first call to the last answer.
 *
 * After a try whose outcome is unknown a later refusal proves nothing (the first try may still be on its way), so the
 * operation stays unknown; a later success is the one application (history-check.ts says until when). A connection that
 * couldn't be opened had no effect; one that broke is unknown for a write and nothing for a read.
 *
 * A body is its value's text, repeated up to the wanted length: whoever reads it knows whose it is, and sees when two
 * are mixed.
 */
import type { WallMs } from '../../../src/common/domain/instant.ts';
import { operationKey } from '../../../src/common/domain/operation-key.ts';
import { NoAnswer } from '../../../src/common/ports/http-client.ts';
import type { ModelCondition } from '../../simulation/harness/checkers/object-model.ts';
import { between, chance, pick, type SimRandom } from '../../simulation/harness/sim-random.ts';
import type { HistoryRecorder } from './history-file.ts';
import { sendRequest, type Target, type V1Target } from './target.ts';

export interface Entry {
  readonly name: string;
  /** The gateway, as `http://host:port`. */
  readonly url: string;
  readonly objectUrl: (key: string) => string;
}

export interface WorkloadClient {
  /** Runs one random operation on the key. */
  operate(key: string): Promise<void>;
  /** Returns whether the read succeeded. */
  get(key: string, entry: Entry): Promise<boolean>;
  /** Writes a new unique value. */
  put(key: string, condition: ModelCondition): Promise<void>;
}

export interface ClientDeps {
  readonly target: Target;
  readonly history: HistoryRecorder;
  /** Nodes that a client may ask, those that are down too. */
  readonly entries: () => readonly Entry[];
  /** Reports a response that is wrong by itself, such as a body that no put wrote. */
  readonly corrupt: (what: string) => void;
  readonly answered: (what: 'ok' | 'fail' | 'unknown', key: string) => void;
  /**
   * Milliseconds that a client waits for the next byte; without it longer than a node's own deadline for a small
   * operation.
   */
  readonly silenceMs?: number;
}

interface Known {
  readonly etag: string;
  readonly value: string;
}

interface Answer {
  readonly status: number;
  readonly etag: string | null;
  readonly body: Buffer;
}

type Attempt =
  { readonly kind: 'answer'; readonly answer: Answer } | { readonly kind: 'not-sent' | 'broken'; readonly why: string };

/** Longer than a node's own deadline for a small operation. */
const SILENCE_MS = 32_000;
/** Milliseconds for some clients, that have less patience than the node. */
const IMPATIENT_MS = 1_500;
const LARGE_BYTES_MAX = 700_000;
const INLINE_BYTES_MAX = 131_072;
const LARGE_SHARE = 0.06;
const TRIES_MAX = 4;

export function bodyOf(value: string, bytes: number): Buffer {
  const text = `${value}\n`;
  return Buffer.alloc(Math.max(text.length, bytes), text);
}

/** The value that a body is made of; null: it is no such body. */
export function valueOf(body: Buffer): string | null {
  const end = body.indexOf(0x0a);
  const value = end < 0 ? null : body.toString('utf8', 0, end);
  return value !== null && body.equals(bodyOf(value, body.length)) ? value : null;
}

/** Returns a body length in bytes: mostly tiny, sometimes around or above the inline limit. */
export function drawBodySize(random: SimRandom): number {
  return chance(random, LARGE_SHARE)
    ? Math.floor(between(random, INLINE_BYTES_MAX - 500, LARGE_BYTES_MAX))
    : random.below(300);
}

/** Returns an idle timeout. One request in ten gives up before the node does. */
export function drawTimeoutMs(random: SimRandom, { silenceMs = SILENCE_MS }: ClientDeps): number {
  return chance(random, 0.1) ? IMPATIENT_MS : silenceMs;
}

export function conditionHeaders(condition: ModelCondition, known: Known | undefined): Record<string, string> {
  switch (condition.kind) {
    case 'none':
      return {};
    case 'absent':
      return { 'if-none-match': '*' };
    case 'present':
      return { 'if-match': '*' };
    case 'tag':
      return { 'if-match': known?.etag ?? '""' };
  }
}

/** What any client last saw under a key: conditional writes are based on it. */
export class KnownVersions {
  readonly #known = new Map<string, Known>();
  readonly #versionIds = new Map<string, Set<string>>();

  /** Returns the IDs that clients wrote or read, oldest first, including deleted ones. */
  versionIds(key: string): readonly string[] {
    return [...(this.#versionIds.get(key) ?? [])];
  }

  addVersionId(key: string, versionId: string | null): void {
    if (versionId !== null) this.#versionIds.set(key, (this.#versionIds.get(key) ?? new Set<string>()).add(versionId));
  }

  get(key: string): Known | undefined {
    return this.#known.get(key);
  }

  saw(key: string, known: Known | null): void {
    if (known === null) this.#known.delete(key);
    else this.#known.set(key, known);
  }
}

export class RegisterClient implements WorkloadClient {
  readonly #name: string;
  readonly #deps: ClientDeps;
  readonly #random: SimRandom;
  readonly #known: KnownVersions;
  readonly #target: V1Target;
  #puts = 0;

  constructor(name: string, deps: ClientDeps, target: V1Target, random: SimRandom, known: KnownVersions) {
    this.#target = target;
    this.#name = name;
    this.#deps = deps;
    this.#random = random;
    this.#known = known;
  }

  async operate(key: string): Promise<void> {
    const draw = this.#random.float();
    if (draw < 0.45) await this.get(key, pick(this.#random, this.#deps.entries()));
    else if (draw < 0.88) await this.put(key, this.#condition(key, true));
    else await this.remove(key, this.#condition(key, false));
  }

  async get(key: string, entry: Entry): Promise<boolean> {
    const { history } = this.#deps;
    const op = history.invoke(this.#name, key, { f: 'get' });
    const attempt = await this.#send(entry, key, 'GET', {}, null);
    if (attempt.kind === 'answer' && (attempt.answer.status === 200 || attempt.answer.status === 404)) {
      const { status, body, etag } = attempt.answer;
      const value = status === 404 ? null : valueOf(body);
      if (status === 200 && value === null)
        this.#deps.corrupt(
          `${this.#name} read ${body.length} bytes under "${key}" through ${entry.name} that nobody wrote: ` +
            `${body.toString('latin1', 0, 60)}...`,
        );
      history.ok(op, { kind: 'value', value, ...(value !== null && { bytes: body.length }) });
      this.#deps.answered('ok', key);
      this.#known.saw(key, value === null || etag === null ? null : { value, etag });
      return true;
    }
    history.fail(op, reasonOf(attempt));
    this.#deps.answered('fail', key);
    return false;
  }

  async put(key: string, condition: ModelCondition): Promise<void> {
    const value = `${this.#name}.${this.#puts++}`;
    const body = bodyOf(value, drawBodySize(this.#random));
    const op = this.#deps.history.invoke(this.#name, key, { f: 'put', value, condition }, body.length);
    const answer = await this.#write(op, key, 'PUT', condition, body);
    if (answer === null) return;
    this.#deps.history.ok(op, { kind: 'stored', isCreated: answer.status === 201 });
    this.#deps.answered('ok', key);
    if (answer.etag !== null) this.#known.saw(key, { value, etag: answer.etag });
  }

  async remove(key: string, condition: ModelCondition): Promise<void> {
    const op = this.#deps.history.invoke(this.#name, key, { f: 'delete', condition });
    if ((await this.#write(op, key, 'DELETE', condition, null)) === null) return;
    this.#deps.history.ok(op, { kind: 'deleted' });
    this.#deps.answered('ok', key);
  }

  /** Sends a write until its outcome is known or patience ends; null: it is recorded already. */
  async #write(
    op: number,
    key: string,
    method: 'PUT' | 'DELETE',
    condition: ModelCondition,
    body: Buffer | null,
  ): Promise<Answer | null> {
    const { history, entries, answered } = this.#deps;
    const isRetried = chance(this.#random, 0.5);
    const headers = {
      ...conditionHeaders(condition, this.#known.get(key)),
      ...(isRetried && { 'idempotency-key': operationKey(Date.now() as WallMs, this.#random) }),
    };
    let isUnknown = false;
    let why = '';
    for (let i = 0; i < (isRetried ? TRIES_MAX : 1); i++) {
      const attempt = await this.#send(pick(this.#random, entries()), key, method, headers, body);
      why = reasonOf(attempt);
      if (attempt.kind === 'answer') {
        const { answer } = attempt;
        if (answer.status === 200 || answer.status === 201 || answer.status === 204) return answer;
        // Nobody knows what became of tries before this one, which changed nothing.
        if (answer.status === 409 && fieldOf(answer, 'code') === 'DHT_ERR_EARLIER_TRY_UNKNOWN') break;
        if (answer.status < 500 && answer.status !== 412) throw new Error(`${method} of "${key}": ${why}`);
        if (answer.status === 412 && !isUnknown) {
          history.ok(op, { kind: 'precondition-failed' });
          answered('ok', key);
          return null;
        }
        if (answer.status === 412) break;
        if (fieldOf(answer, 'outcome') !== 'not-applied') isUnknown = true;
      }
      if (attempt.kind === 'broken') isUnknown = true;
      await new Promise((resolve) => {
        setTimeout(resolve, between(this.#random, 5, 200));
      });
    }
    if (isUnknown) history.unknown(op, why);
    else history.fail(op, why);
    answered(isUnknown ? 'unknown' : 'fail', key);
    return null;
  }

  /** Drawn so that conditions hold often enough to matter. */
  #condition(key: string, mayBeAbsent: boolean): ModelCondition {
    const draw = this.#random.float();
    const known = this.#known.get(key);
    if (draw < 0.35 && known !== undefined) return { kind: 'tag', tag: known.value };
    if (draw < 0.5 && mayBeAbsent) return { kind: 'absent' };
    if (draw < 0.55) return { kind: 'present' };
    return { kind: 'none' };
  }

  async #send(
    entry: Entry,
    key: string,
    method: 'GET' | 'PUT' | 'DELETE',
    headers: Readonly<Record<string, string>>,
    body: Buffer | null,
  ): Promise<Attempt> {
    const request = { method, url: entry.objectUrl(key), headers: { ...this.#target.authHeaders, ...headers }, body };
    try {
      const response = await sendRequest(request, drawTimeoutMs(this.#random, this.#deps));
      return { kind: 'answer', answer: { ...response, etag: response.headers.get('etag') ?? null } };
    } catch (error) {
      if (!(error instanceof NoAnswer)) throw error;
      return { kind: error.mayHaveArrived ? 'broken' : 'not-sent', why: error.message };
    }
  }
}

/** What a problem says: `outcome` is what became of the write. */
function fieldOf({ body }: Answer, name: 'code' | 'outcome'): string | null {
  try {
    const problem = JSON.parse(body.toString('utf8')) as Readonly<Record<string, unknown>> | null;
    return problem !== null && name in problem ? String(problem[name]) : null;
  } catch {
    return null;
  }
}

function reasonOf(attempt: Attempt): string {
  return attempt.kind === 'answer'
    ? `${attempt.answer.status} ${attempt.answer.body.toString('utf8', 0, 200)}`
    : `${attempt.kind}: ${attempt.why}`;
}
