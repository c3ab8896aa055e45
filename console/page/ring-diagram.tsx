/** Diagram of the hash ring, with each token range colored by the status of its owner. */
import type { JSX } from 'preact';
import type { MemberView, RingView } from '../../src/node/status/node-service.ts';

interface NodeStatus {
  readonly name: 'up' | 'new' | 'warn' | 'bad';
  readonly text: string;
}

export function getNodeStatus({ liveness, state }: MemberView): NodeStatus {
  if (liveness === 'down') return { name: 'bad', text: 'down' };
  if (liveness === 'suspect') return { name: 'warn', text: 'suspect' };
  if (liveness === 'unknown') return { name: 'warn', text: 'unknown' };
  if (state === 'joining') return { name: 'new', text: 'joining' };
  if (state === 'leaving' || state === 'lost') return { name: 'warn', text: state };
  if (liveness === 'restarting') return { name: 'warn', text: 'restarting' };
  return { name: 'up', text: 'up' };
}

const RADIUS = 130;
/** Gap between adjacent token ranges, as a fraction of the circle. */
const GAP = 0.0008;

function toSvgPath(from: number, to: number): string {
  const toPoint = (fraction: number): string => {
    const angle = fraction * 2 * Math.PI;
    return `${(150 + RADIUS * Math.sin(angle)).toFixed(2)} ${(150 - RADIUS * Math.cos(angle)).toFixed(2)}`;
  };
  return `M${toPoint(from)}A${RADIUS} ${RADIUS} 0 ${to - from > 0.5 ? 1 : 0} 1 ${toPoint(to)}`;
}

export function RingDiagram({
  ring,
  highlightedNodeId,
}: {
  readonly ring: RingView;
  /** ID of the node to highlight, or null. */
  readonly highlightedNodeId: string | null;
}): JSX.Element {
  const { members, ranges, M, phase, epoch } = ring;
  const tokens = members
    .flatMap((member, index) => member.tokens.map((token) => ({ position: token / 2 ** M, member, index })))
    .sort((a, b) => a.position - b.position);
  const availableCount = ranges.total - ranges.unavailable;
  return (
    <svg
      class="ring-diagram"
      viewBox="0 0 300 300"
      role="img"
      aria-label={`${availableCount} of ${ranges.total} token ranges available`}
    >
      {tokens.map(({ position, member, index }, i) => {
        const previousPosition = tokens[(i + tokens.length - 1) % tokens.length]?.position ?? 0;
        const from = i === 0 ? previousPosition - 1 : previousPosition;
        const to = tokens.length === 1 ? from + 0.9999 : Math.max(position - GAP, from + GAP / 4);
        const dimmedClass = highlightedNodeId !== null && highlightedNodeId !== member.nodeId ? ' dimmed' : '';
        return (
          <path
            key={position}
            d={toSvgPath(from, to)}
            class={`${getNodeStatus(member).name} shade${index % 5}${dimmedClass}`}
          >
            <title>{`${member.name}, ${getNodeStatus(member).text}`}</title>
          </path>
        );
      })}
      <text x="150" y="146" class="headline">
        {availableCount} of {ranges.total}
      </text>
      <text x="150" y="166">
        token ranges available
      </text>
      <text x="150" y="184">
        epoch {epoch}
        {phase === 'moving' ? ', rebalancing' : ''}
      </text>
    </svg>
  );
}
