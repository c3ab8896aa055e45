/** The ring: safe now or not and why, its members, what moves and is repaired, and what has happened. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { MemberView, NodeView, RingEvent, RingView } from '../../src/node/status/node-service.ts';
import { askJson, wordsOf } from './api.ts';
import { bytesText, countText, percentText, secondsText } from './formats.ts';
import { Capacity } from './capacity.tsx';
import { AddNode, Changes, RemoveNode } from './ring-changes.tsx';
import { RingPicture, stateOf } from './ring-picture.tsx';
import { Trouble } from './widgets.tsx';

/** Milliseconds between two looks; each event is a reason for another one. */
const LOOK_MS = 2000;
const EVENTS_MAX = 100;
const EVENT_KINDS: readonly RingEvent['kind'][] = [
  'layout',
  'joining',
  'joined',
  'leaving',
  'left',
  'suspected',
  'refuted',
  'down',
  'restarting',
  'returned',
  'moved',
  'repaired',
];

export function Ring({ mayRun }: { readonly mayRun: boolean }): JSX.Element {
  const [state, setState] = useState<{ readonly ring: RingView; readonly node: NodeView } | null>(null);
  const [error, setError] = useState('');
  const [events, setEvents] = useState<readonly RingEvent[]>([]);
  const [marked, setMarked] = useState<string | null>(null);
  const [isAdding, setAdding] = useState(false);
  const [removed, setRemoved] = useState<MemberView | null>(null);
  useEffect(() => {
    let isAsking = false;
    const look = async (): Promise<void> => {
      if (isAsking || document.hidden) return;
      isAsking = true;
      try {
        const [ring, node] = await Promise.all([
          askJson<RingView>('/admin/v1/ring'),
          askJson<NodeView>('/admin/v1/node'),
        ]);
        setState({ ring, node });
        setError('');
      } catch (failure) {
        setError(`${wordsOf(failure)} What is shown is old.`);
      }
      isAsking = false;
    };
    const timer = setInterval(() => void look(), LOOK_MS);
    const source = new EventSource('/admin/v1/events');
    const onEvent = ({ data }: MessageEvent<string>): void => {
      const event = JSON.parse(data) as RingEvent;
      setEvents((last) => (last.some(({ id }) => id === event.id) ? last : [event, ...last].slice(0, EVENTS_MAX)));
      void look();
    };
    for (const kind of EVENT_KINDS) source.addEventListener(kind, onEvent);
    void look();
    return () => {
      clearInterval(timer);
      source.close();
    };
  }, []);
  if (state === null) return <Trouble text={error} />;
  const { ring, node } = state;
  return (
    <>
      <Trouble text={error} />
      <div class="ring">
        <Safety ring={ring} />
        <Changes ring={ring} />
        <section class="card" aria-labelledby="picture">
          <h2 id="picture">Ring</h2>
          <RingPicture ring={ring} marked={marked} />
        </section>
        <Members
          ring={ring}
          node={node}
          onMark={setMarked}
          change={mayRun ? { add: () => setAdding(true), remove: setRemoved } : null}
        />
        <Capacity />
        <Work ring={ring} />
        <Events events={events} />
      </div>
      {isAdding && <AddNode onClose={() => setAdding(false)} />}
      {removed !== null && (
        <RemoveNode
          name={removed.name}
          isHere={removed.nodeId === node.nodeId}
          isDown={removed.liveness === 'down'}
          onClose={() => setRemoved(null)}
        />
      )}
    </>
  );
}

function Safety({ ring }: { readonly ring: RingView }): JSX.Element {
  const isUnavailable = ring.arcs.unavailable > 0 || ring.members.length === 0;
  return (
    <section class={`card safe ${ring.isSafe ? 'up' : isUnavailable ? 'bad' : 'warn'}`} aria-live="polite">
      <h1>
        {ring.isSafe ? 'Everything is safe' : isUnavailable ? 'Some files are out of reach' : 'Reduced redundancy'}
      </h1>
      <p>{ring.safety}</p>
      <ul>
        {ring.warnings.map((text) => (
          <li key={text}>{text}</li>
        ))}
      </ul>
    </section>
  );
}

function Members({
  ring,
  node,
  onMark,
  change,
}: {
  readonly ring: RingView;
  readonly node: NodeView;
  readonly onMark: (nodeId: string | null) => void;
  /** Null: who looks may not. */
  readonly change: { readonly add: () => void; readonly remove: (member: MemberView) => void } | null;
}): JSX.Element {
  const row = (member: MemberView): JSX.Element => {
    const { name, text } = stateOf(member);
    return (
      <tr key={member.nodeId} onMouseEnter={() => onMark(member.nodeId)} onMouseLeave={() => onMark(null)}>
        <th scope="row">
          {member.name}
          {member.nodeId === node.nodeId && <small>this node</small>}
        </th>
        <td>
          <span class={`state ${name}`}>{text}</span>
          {member.trouble !== null && <small>{member.trouble}</small>}
        </td>
        <td class="number">{percentText(member.ownedShare)}</td>
        <td>{member.disk}</td>
        {change !== null && (
          <td class="number">
            {member.state === 'member' && (
              <button
                type="button"
                class="plain"
                aria-label={`Remove ${member.name}`}
                onClick={() => change.remove(member)}
              >
                Remove
              </button>
            )}
          </td>
        )}
      </tr>
    );
  };
  const members = [...ring.members].sort((a, b) => a.name.localeCompare(b.name, undefined, { numeric: true }));
  return (
    <section class="card wide" aria-labelledby="members">
      <header>
        <h2 id="members">{countText(ring.members.length, 'member')}</h2>
        {change !== null && (
          <button type="button" onClick={change.add}>
            Add a node
          </button>
        )}
      </header>
      <table>
        <thead>
          <tr>
            <th scope="col">Name</th>
            <th scope="col">State</th>
            <th scope="col" class="number">
              Owns
            </th>
            <th scope="col">Disk</th>
            {change !== null && <td />}
          </tr>
        </thead>
        <tbody>{members.map(row)}</tbody>
      </table>
    </section>
  );
}

function Work({ ring: { moves, repair } }: { readonly ring: RingView }): JSX.Element {
  const rows: readonly (readonly [string, string])[] = [
    ['Arcs to catch up', String(moves.arcs)],
    ['Left to copy', bytesText(moves.bytesLeft)],
    ['Time left', moves.estimatedSeconds === null ? '–' : secondsText(moves.estimatedSeconds)],
    ['Objects that lack a copy', String(repair.underReplicatedObjects)],
    ['Writes that others missed', String(repair.hintsQueued)],
    ['Copies may take', `${bytesText(repair.bytesPerSecond)}/s`],
  ];
  return (
    <section class="card" aria-labelledby="work">
      <h2 id="work">Moves and repairs</h2>
      <p>{repair.summary}</p>
      <dl>
        {rows.map(([name, value]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ))}
      </dl>
    </section>
  );
}

function Events({ events }: { readonly events: readonly RingEvent[] }): JSX.Element {
  return (
    <section class="card" aria-labelledby="events">
      <h2 id="events">Events</h2>
      {events.length === 0 && <p class="dim">None since this node began.</p>}
      <ol class="events" tabIndex={0} aria-label="Events, newest first">
        {events.map(({ id, at, message }) => (
          <li key={id}>
            <time dateTime={at}>{new Date(at).toLocaleTimeString()}</time> {message}
          </li>
        ))}
      </ol>
    </section>
  );
}
