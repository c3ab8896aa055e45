/** Layouts as text in searches: complete, to tell them apart, and short, for traces. */
import type { Layout } from '../../../../src/common/domain/layout.ts';

/** Equal texts, equal layouts. */
export function layoutText(layout: Layout): string {
  const arcs = layout.arcs.map((arc) => ({
    ...arc,
    since: [...arc.since].map(([nodeId, epoch]) => `${nodeId} ${epoch}`).sort(),
  }));
  return JSON.stringify({ ...layout, arcs });
}

/** Such as `2 moving A B C D* voters A B C`: a joiner with a star, a leaver with a minus. */
export function layoutLabel({ epoch, phase, members, voters }: Layout): string {
  const letter = (id: string): string => id.charAt(0).toUpperCase();
  const mark = { joining: '*', leaving: '-', member: '', lost: '' };
  const all = members.map(({ nodeId, state }) => `${letter(nodeId)}${mark[state]}`);
  return `layout ${epoch} ${phase} (${all.join(' ')}; voters ${voters.map(letter).join(' ')})`;
}
