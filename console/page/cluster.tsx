/** Cluster page: health, drives, the token ring, capacity, rebalance and repair status, and events. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { MemberView, NodeView, RingEvent, RingView } from '../../src/node/status/node-service.ts';
import type { CodingJson, ToleranceJson } from '../../src/common/domain/http/cluster-types.ts';
import { formatDuration } from '../../src/common/domain/formatting/duration-text.ts';
import { RING_EVENT_KINDS } from '../../src/common/domain/status/ring-events.ts';
import { describeTolerance } from '../../src/common/domain/formatting/tolerance-text.ts';
import { GetCluster, GetNode, StreamEvents } from '../../src/common/operations/cluster.ts';
import { api, PORT_PREFIXES, formatError } from './api.ts';
import { formatBytes, formatCount, formatPercent } from './formats.ts';
import { Capacity } from './capacity.tsx';
import { getDriveName, Hosts } from './drives.tsx';
import { AddNode, ChangeCode, RebalanceProgress, RemoveNode } from './topology-changes.tsx';
import { RingDiagram, getNodeStatus } from './ring-diagram.tsx';
import { ErrorMessage } from './widgets.tsx';

/** Each cluster event also triggers a refresh. */
const POLL_INTERVAL_MS = 2000;
const MAX_EVENTS = 100;

export function Cluster({
  isOperator,
  isAdmin,
  showsRing,
}: {
  readonly isOperator: boolean;
  readonly isAdmin: boolean;
  /** Selects the token ring instead of the drives. */
  readonly showsRing: boolean;
}): JSX.Element {
  const [state, setState] = useState<{ readonly ring: RingView; readonly node: NodeView } | null>(null);
  const [error, setError] = useState('');
  const [events, setEvents] = useState<readonly RingEvent[]>([]);
  const [dialog, setDialog] = useState<'add' | 'code' | null>(null);
  const [nodeToRemove, setNodeToRemove] = useState<MemberView | null>(null);
  useEffect(() => {
    let isLoading = false;
    const refresh = async (): Promise<void> => {
      if (isLoading || document.hidden) return;
      isLoading = true;
      try {
        const [ring, node] = await Promise.all([api.call(GetCluster), api.call(GetNode)]);
        setState({ ring, node });
        setError('');
      } catch (failure) {
        setError(`${formatError(failure)} The displayed status may be stale.`);
      }
      isLoading = false;
    };
    const timer = setInterval(() => void refresh(), POLL_INTERVAL_MS);
    const source = new EventSource(PORT_PREFIXES[StreamEvents.port] + StreamEvents.path);
    const onEvent = ({ data }: MessageEvent<string>): void => {
      const event = JSON.parse(data) as RingEvent;
      setEvents((previous) =>
        previous.some(({ id }) => id === event.id) ? previous : [event, ...previous].slice(0, MAX_EVENTS),
      );
      void refresh();
    };
    for (const kind of RING_EVENT_KINDS) source.addEventListener(kind, onEvent);
    void refresh();
    return () => {
      clearInterval(timer);
      source.close();
    };
  }, []);
  if (state === null) return <ErrorMessage text={error} />;
  const { ring, node } = state;
  return (
    <>
      <ErrorMessage text={error} />
      <div class="cluster">
        <Health ring={ring} />
        <RebalanceProgress ring={ring} />
        <section class="card full-width" aria-labelledby="members">
          <header>
            <h2 id="members">{showsRing ? formatCount(ring.members.length, 'node') : formatInventory(ring)}</h2>
            <nav class="tabs" aria-label="Cluster views">
              <a href="#/ring" aria-current={showsRing ? undefined : 'page'}>
                Drives
              </a>
              <a href="#/ring/tokens" aria-current={showsRing ? 'page' : undefined}>
                Token ring
              </a>
            </nav>
            {isOperator && (
              <>
                <button type="button" class="plain" onClick={() => setDialog('code')}>
                  Erasure code
                </button>
                <button type="button" onClick={() => setDialog('add')}>
                  Add node
                </button>
              </>
            )}
          </header>
          {showsRing ? (
            <TokenRing ring={ring} node={node} />
          ) : (
            <Hosts ring={ring} isAdmin={isAdmin} onRemove={isOperator ? setNodeToRemove : null} />
          )}
        </section>
        <Capacity ring={ring} />
        <ToleranceStatus tolerance={ring.tolerance} />
        {ring.coding !== undefined && <CodingStatus coding={ring.coding} />}
        <RepairStatus ring={ring} />
        <Events events={events} ring={ring} />
      </div>
      {dialog === 'add' && <AddNode onClose={() => setDialog(null)} />}
      {dialog === 'code' && <ChangeCode ring={ring} onClose={() => setDialog(null)} />}
      {nodeToRemove !== null && (
        <RemoveNode
          name={nodeToRemove.name}
          isCurrentNode={nodeToRemove.nodeId === node.nodeId}
          isDown={nodeToRemove.liveness !== 'alive'}
          onClose={() => setNodeToRemove(null)}
        />
      )}
    </>
  );
}

const HEALTH_BANNERS = {
  healthy: { style: 'up', title: 'Cluster is healthy' },
  degraded: { style: 'warn', title: 'Cluster is degraded' },
  unavailable: { style: 'bad', title: 'Cluster is unavailable' },
} as const;

function Health({ ring }: { readonly ring: RingView }): JSX.Element {
  // In the status API, `ring` is the cluster and `safety` is the health summary text.
  const { style, title } = HEALTH_BANNERS[ring.health];
  return (
    <section class={`card health ${style}`} aria-live="polite">
      <h1>{title}</h1>
      {ring.causes.length === 0 && <p class="sentence">{ring.safety.replace('Healthy: ', '')}</p>}
      {ring.causes.map(({ code, dependency, summary, nextStep }) => (
        <p key={dependency ?? code}>
          {summary} <strong>Next step:</strong> {nextStep}
        </p>
      ))}
      {ring.minioFiles !== undefined && (
        <p>
          MinIO's files still take {formatBytes(ring.minioFiles.bytes)} on this host.{' '}
          {ring.minioFiles.command === undefined ? (
            'They were kept because dht may lack their data.'
          ) : (
            <>
              If you will not go back to MinIO, run <code>{ring.minioFiles.command}</code>.
            </>
          )}
        </p>
      )}
      <ul>
        {ring.warnings.map((text) => (
          <li key={text}>{text}</li>
        ))}
      </ul>
    </section>
  );
}

function formatInventory({ hosts }: RingView): string {
  const drives = hosts.flatMap((host) => host.drives);
  const onlineCount = drives.filter(({ isOnline }) => isOnline).length;
  return `${formatCount(hosts.length, 'host')}, ${onlineCount} of ${formatCount(drives.length, 'drive')} online`;
}

function TokenRing({ ring, node }: { readonly ring: RingView; readonly node: NodeView }): JSX.Element {
  const [highlightedNodeId, onHighlight] = useState<string | null>(null);
  const renderRow = (member: MemberView): JSX.Element => {
    const { name, text } = getNodeStatus(member);
    return (
      <tr key={member.nodeId} onMouseEnter={() => onHighlight(member.nodeId)} onMouseLeave={() => onHighlight(null)}>
        <th scope="row">
          {member.name}
          {member.nodeId === node.nodeId && <small>this node</small>}
        </th>
        <td>
          <span class={`state ${name}`}>{text}</span>
        </td>
        <td class="number">{member.key}</td>
        <td class="number">{formatPercent(member.ownedShare)}</td>
      </tr>
    );
  };
  const members = [...ring.members].sort((a, b) => a.name.localeCompare(b.name, undefined, { numeric: true }));
  return (
    <div class="token-ring">
      <RingDiagram ring={ring} highlightedNodeId={highlightedNodeId} />
      <div tabIndex={0} role="region" aria-label="Ring positions">
        <table>
          <thead>
            <tr>
              <th scope="col">Name</th>
              <th scope="col">Status</th>
              <th scope="col" class="number">
                Position
              </th>
              <th scope="col" class="number">
                Ownership
              </th>
            </tr>
          </thead>
          <tbody>{members.map(renderRow)}</tbody>
        </table>
      </div>
    </div>
  );
}

function RepairStatus({ ring: { moves, repair, hosts } }: { readonly ring: RingView }): JSX.Element {
  const scrubSeconds = Math.max(0, ...hosts.flatMap(({ drives }) => drives.map((drive) => drive.scrubSeconds ?? 0)));
  const rows: FigureRows = [
    ['Token ranges in catch-up', String(moves.ranges)],
    ['Data remaining', moves.ranges > 0 && moves.bytesLeft === 0 ? '–' : formatBytes(moves.bytesLeft)],
    ['Time remaining', moves.estimatedSeconds === null ? '–' : formatDuration(moves.estimatedSeconds)],
    ['Under-replicated objects', String(repair.underReplicatedObjects)],
    ['Queued hints', String(repair.hintsQueued)],
    ['Transfer rate limit', `${formatBytes(repair.bytesPerSecond)}/s`],
    ['Scrub of the slowest drive', scrubSeconds === 0 ? '–' : `about ${formatDuration(scrubSeconds)}`],
  ];
  return (
    <section class="card" aria-labelledby="repair">
      <h2 id="repair">Rebalance and repair</h2>
      <p>{repair.summary}</p>
      <Figures rows={rows} />
    </section>
  );
}

function ToleranceStatus({ tolerance }: { readonly tolerance: ToleranceJson }): JSX.Element {
  const { losses, outages } = describeTolerance(tolerance);
  const rows: FigureRows = [
    ['Further losses survived', losses],
    ['Further outages tolerated', outages],
  ];
  return (
    <section class="card" aria-labelledby="tolerance">
      <h2 id="tolerance">Tolerance</h2>
      <Figures rows={rows} />
    </section>
  );
}

function CodingStatus({ coding }: { readonly coding: CodingJson }): JSX.Element {
  const { rebuild, recoding } = coding;
  const eta = rebuild.estimatedSeconds === null ? '' : `, ${formatDuration(rebuild.estimatedSeconds)}`;
  const rebuildLeft = `${formatCount(rebuild.shardsLeft, 'shard')}, ${formatBytes(rebuild.bytesLeft)}${eta}`;
  const recodingLeft = `${formatBytes(recoding.bytesLeft)} (${formatPercent(recoding.progress)} done)`;
  const rows: FigureRows = [
    ['Code', coding.code],
    ['Objects with missing shards', String(coding.degradedObjects)],
    ['Left to rebuild', rebuild.shardsLeft === 0 ? '–' : rebuildLeft],
    ['Left to recode', recoding.objectsLeft === 0 ? '–' : recodingLeft],
    ['Awaiting the sweeper', formatBytes(coding.unsweptBytes)],
  ];
  return (
    <section class="card" aria-labelledby="coding">
      <h2 id="coding">Erasure coding</h2>
      <Figures rows={rows} />
    </section>
  );
}

type FigureRows = readonly (readonly [string, string])[];

function Figures({ rows }: { readonly rows: FigureRows }): JSX.Element {
  return (
    <dl>
      {rows.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

function Events({ events, ring }: { readonly events: readonly RingEvent[]; readonly ring: RingView }): JSX.Element {
  const formatDrive = (member: string | null): string => {
    const name = member === null ? null : getDriveName(ring, member);
    return name === member ? '' : ` (${name ?? ''})`;
  };
  return (
    <section class="card" aria-labelledby="events">
      <h2 id="events">Events</h2>
      {events.length === 0 && <p class="muted">No events since this node started.</p>}
      <ol class="events" tabIndex={0} aria-label="Events, newest first">
        {events.map(({ id, at, member, message }) => (
          <li key={id}>
            <time dateTime={at}>{new Date(at).toLocaleTimeString()}</time> {message}
            <span class="muted">{formatDrive(member)}</span>
          </li>
        ))}
      </ol>
    </section>
  );
}
