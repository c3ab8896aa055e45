/**
 * Implements the Log port with pino. Output is JSON lines, or text for a terminal. Both formats escape control
 * characters in field values, so an object key cannot forge a log line or inject terminal escape sequences.
 */
import { pino, stdTimeFunctions, type Logger } from 'pino';
import * as z from 'zod';
import type { Log, LogFields } from '../../../common/ports/log.ts';

type LogLevel = 'debug' | 'info' | 'warn' | 'error';

export interface LoggerOptions {
  readonly level: LogLevel;
  readonly format: 'json' | 'text';
  /** Added to every line. */
  readonly fields: LogFields;
}

const lineSchema = z.looseObject({ time: z.string(), level: z.string(), message: z.string() });

/** @param write - Receives each complete line, including its newline. */
export function createLogger(write: (line: string) => void, { level, format, fields }: LoggerOptions): Log {
  const logger = pino(
    {
      level,
      base: null,
      messageKey: 'message',
      timestamp: stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
    },
    { write: format === 'json' ? write : (line) => write(formatTextLine(line)) },
  );
  return toLog(logger, fields);
}

function toLog(logger: Logger, bindings: LogFields): Log {
  const logAt =
    (level: LogLevel) =>
    (message: string, fields: LogFields = {}): void => {
      if (logger.isLevelEnabled(level)) logger[level](mergeFields(bindings, fields), message);
    };
  return {
    debug: logAt('debug'),
    info: logAt('info'),
    warn: logAt('warn'),
    error: logAt('error'),
    child: (fields) => toLog(logger, mergeFields(bindings, fields)),
  };
}

/** Renames a colliding field to `fields.NAME`. pino would emit a duplicate JSON key, which hides one of the values. */
function mergeFields(bindings: LogFields, fields: LogFields): LogFields {
  const toUnique = (name: string): string =>
    Object.hasOwn(lineSchema.shape, name) || Object.hasOwn(bindings, name) ? toUnique(`fields.${name}`) : name;
  return { ...bindings, ...Object.fromEntries(Object.entries(fields).map(([name, value]) => [toUnique(name), value])) };
}

function formatTextLine(jsonLine: string): string {
  const { time, level, message, ...fields } = lineSchema.parse(JSON.parse(jsonLine));
  const pairs = Object.entries(fields).map(
    ([name, value]) =>
      ` ${name}=${typeof value === 'string' && /^[\w.:/@+-]+$/.test(value) ? value : JSON.stringify(value)}`,
  );
  return `${time} ${level.toUpperCase().padEnd(5)} ${message}${pairs.join('')}\n`;
}
