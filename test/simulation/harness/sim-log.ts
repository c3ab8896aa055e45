/** Writes a node's log to the simulation transcript. Debug messages are dropped for speed. */
import type { Log, LogFields } from '../../../src/common/ports/log.ts';

export type LogSink = (level: 'info' | 'warn' | 'error', text: string) => void;

export class SimLog implements Log {
  readonly #sink: LogSink;
  readonly #fields: LogFields;

  constructor(sink: LogSink, fields: LogFields) {
    this.#sink = sink;
    this.#fields = fields;
  }

  debug(): void {}

  info(message: string, fields: LogFields = {}): void {
    this.#sink('info', this.#format(message, fields));
  }

  warn(message: string, fields: LogFields = {}): void {
    this.#sink('warn', this.#format(message, fields));
  }

  error(message: string, fields: LogFields = {}): void {
    this.#sink('error', this.#format(message, fields));
  }

  child(fields: LogFields): Log {
    return new SimLog(this.#sink, { ...this.#fields, ...fields });
  }

  #format(message: string, fields: LogFields): string {
    const all = Object.entries({ ...this.#fields, ...fields });
    if (all.length === 0) return message;
    return `${message} (${all.map(([name, value]) => `${name}=${String(value)}`).join(', ')})`;
  }
}
