/** The ring as it is: each member's arcs on a circle, coloured by how the member is. */
import type { JSX } from 'preact';
import type { MemberView, RingView } from '../../src/node/status/node-service.ts';

interface State {
  readonly name: 'up' | 'new' | 'warn' | 'bad';
  readonly text: string;
}

export function stateOf({ liveness, state }: MemberView): State {
  if (liveness === 'down') return { name: 'bad', text: 'down' };
  if (liveness === 'suspect') return { name: 'warn', text: 'does not answer' };
  if (liveness === 'unknown') return { name: 'warn', text: 'not heard of yet' };
  if (state === 'joining') return { name: 'new', text: 'joining' };
  if (state === 'leaving' || state === 'lost') return { name: 'warn', text: state };
  if (liveness === 'restarting') return { name: 'warn', text: 'restarting' };
  return { name: 'up', text: 'up' };
}

const RADIUS = 130;
/** Turns between two arcs. */
const GAP = 0.0008;

function arcPath(from: number, to: number): string {
  const point = (turn: number): string => {
    const angle = turn * 2 * Math.PI;
    return `${(150 + RADIUS * Math.sin(angle)).toFixed(2)} ${(150 - RADIUS * Math.cos(angle)).toFixed(2)}`;
  };
  return `M${point(from)}A${RADIUS} ${RADIUS} 0 ${to - from > 0.5 ? 1 : 0} 1 ${point(to)}`;
}

export function RingPicture({
  ring,
  marked,
}: {
  readonly ring: RingView;
  /** The node whose arcs stand out; null: none. */
  readonly marked: string | null;
}): JSX.Element {
  const { members, arcs, M, phase, epoch } = ring;
  const tokens = members
    .flatMap((member, index) => member.tokens.map((token) => ({ at: token / 2 ** M, member, index })))
    .sort((a, b) => a.at - b.at);
  const usable = arcs.total - arcs.unavailable;
  return (
    <svg class="circle" viewBox="0 0 300 300" role="img" aria-label={`${usable} of ${arcs.total} arcs can be used`}>
      {tokens.map(({ at, member, index }, i) => {
        const before = tokens[(i + tokens.length - 1) % tokens.length]?.at ?? 0;
        const from = i === 0 ? before - 1 : before;
        const to = tokens.length === 1 ? from + 0.9999 : Math.max(at - GAP, from + GAP / 4);
        const fades = marked !== null && marked !== member.nodeId ? ' fades' : '';
        return (
          <path key={at} d={arcPath(from, to)} class={`${stateOf(member).name} shade${index % 5}${fades}`}>
            <title>{`${member.name}, ${stateOf(member).text}`}</title>
          </path>
        );
      })}
      <text x="150" y="146" class="big">
        {usable} of {arcs.total}
      </text>
      <text x="150" y="166">
        arcs can be used
      </text>
      <text x="150" y="184">
        layout {epoch}
        {phase === 'moving' ? ', moving' : ''}
      </text>
    </svg>
  );
}
