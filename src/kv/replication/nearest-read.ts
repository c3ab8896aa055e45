/**
 * Read at `consistency=one`: returns one replica's value, preferring the local replica. It succeeds as long as any
 * replica is reachable, and the result is marked as possibly stale. Source: protocol#reads.
 */
import type { MonotonicMs } from '../../common/domain/instant.ts';
import type { GetOutcome } from '../../common/domain/object-operation.ts';
import type { ReadRequest } from '../../rpc/protocol/message.ts';
import { isCorruptCopy, isLostRecord } from '../../common/domain/lost-record.ts';
import { findReplicasOfName, toTarget } from '../../cluster/ring/placement.ts';
import { fetchBody, matchesBody } from '../bodies/small-body-source.ts';
import { locateBody, createMemoryBodyOpener, createReplicaBodyOpener } from './large-body.ts';
import { exchangeLayouts } from './layout-exchange.ts';
import { rankReplicas, getBodySourceDeps, getRemainingMs, type OperationContext } from './operation-context.ts';
import { compareBallots, ZERO_BALLOT, type Ballot } from '../../common/domain/ballot.ts';
import { getReply } from '../../rpc/peer/peer-caller.ts';

/** Maximum passes over the replicas. Each pass tries them in sequence, using the latest layout. */
const MAX_PASSES = 3;

/** Resolves to null if it found only corrupt, lost or older records. Only a quorum read can tell if they are lost. */
export async function readNearest(
  context: OperationContext,
  name: string,
  wantBody: boolean,
  deadline: MonotonicMs,
): Promise<GetOutcome | null> {
  const { caller, views, options } = context;
  let corruptBallot: Ballot | null = null;
  for (let pass = 0; pass < MAX_PASSES; pass++) {
    const view = views.current();
    if (view === null)
      return { kind: 'unavailable', code: 'DHT_ERR_NOT_READY', detail: 'this node has not joined a cluster yet' };
    const { layout, self } = view;
    const rankedReplicas = rankReplicas(view, findReplicasOfName(layout, name));
    const nearestFirst = rankedReplicas.includes(self)
      ? [self, ...rankedReplicas.filter((id) => id !== self)]
      : rankedReplicas;
    const request: ReadRequest = { kind: 'read', epoch: layout.epoch, name, wantBody };
    for (const nodeId of nearestFirst) {
      const timeoutMs = Math.min(options.callTimeoutMs, getRemainingMs(context, deadline));
      if (timeoutMs === 0) return buildUnavailableOutcome();
      const target = toTarget(layout, nodeId);
      const outcome = await caller.call<'read'>(target, request, timeoutMs);
      const reply = getReply(outcome);
      if (
        reply?.kind === 'stale-epoch' &&
        (await exchangeLayouts(context, layout.epoch, target, reply)) === 'superseded'
      )
        break;
      if (reply?.kind !== 'read-reply') continue;
      const record = reply.accepted?.record ?? null;
      const ballot = reply.accepted?.ballot ?? ZERO_BALLOT;
      if (corruptBallot !== null && compareBallots(ballot, corruptBallot) < 0) continue;
      if (isCorruptCopy(record) || isLostRecord(record)) {
        corruptBallot = ballot;
        continue;
      }
      if (record?.kind !== 'object') return { kind: 'absent' };
      const open = createReplicaBodyOpener(context, name, record.body, [nodeId]);
      if (!wantBody) return { kind: 'found', record, body: null, open, isStalePossible: true };
      if (record.body.where === 'file') {
        const located = await locateBody(context, name, record, [nodeId], timeoutMs);
        if (located === null) continue;
        return { kind: 'found', record, body: null, ...located, isStalePossible: true };
      }
      const inlineBytes = reply.body ?? Buffer.alloc(0);
      const body = matchesBody(record.body, inlineBytes)
        ? inlineBytes
        : await fetchBody(getBodySourceDeps(context), layout, name, record.body, nearestFirst, timeoutMs);
      if (body !== null)
        return { kind: 'found', record, body, open: createMemoryBodyOpener(body), isStalePossible: true };
    }
    if (corruptBallot !== null) return null;
  }
  return buildUnavailableOutcome();
}

function buildUnavailableOutcome(): GetOutcome {
  return { kind: 'unavailable', code: 'DHT_ERR_NO_QUORUM', detail: 'no replica of the object replied' };
}
