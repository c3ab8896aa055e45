/** The record that requires authentication after a loss that may have included the real one. */
import { hash } from 'node:crypto';
import { ZERO_BALLOT, type Ballot } from '../domain/registers/ballot.ts';
import { objectKey } from '../domain/cluster/hasher.ts';
import type { Layout } from '../domain/cluster/layout.ts';
import { AUTH_REQUIRED_NAME } from '../domain/registers/partition.ts';
import type { SystemRecord } from './system-record-encoding.ts';
import { describeEmptyBody } from '../domain/registers/stored-object.ts';

/** Below every real write, so that the real record wins if a survivor has it. */
const FALLBACK_BALLOT: Ballot = { ...ZERO_BALLOT, hlc: 1 };

export function buildAuthRequiredRecord({ keyBits }: Layout): SystemRecord {
  const body = Buffer.from('{}');
  return {
    key: objectKey(AUTH_REQUIRED_NAME, keyBits),
    name: AUTH_REQUIRED_NAME,
    accepted: FALLBACK_BALLOT,
    record: {
      kind: 'object',
      version: FALLBACK_BALLOT,
      ops: [],
      historyWatermark: ZERO_BALLOT,
      body: { ...describeEmptyBody(FALLBACK_BALLOT), size: body.length, digest: hash('sha256', body, 'hex') },
      contentType: 'application/json',
      meta: [],
      createdMs: 0,
    },
    body,
  };
}
