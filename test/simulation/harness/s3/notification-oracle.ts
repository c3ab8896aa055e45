/** Compares what a webhook received with what happened in a versioned bucket (I32). */

export interface ObservedChange {
  readonly key: string;
  readonly versionId: string;
  readonly eventName: string;
}

export interface ReceivedEvent extends ObservedChange {
  readonly sequencer: string;
}

export interface EventHistory {
  /** Clients must delete only versions whose creation is listed here. */
  readonly acknowledged: readonly ObservedChange[];
  /** The creation of each version that exists at the end. This decides the writes whose outcome was unknown. */
  readonly versions: readonly ObservedChange[];
  /** In order of arrival. */
  readonly received: readonly ReceivedEvent[];
  readonly isSelected: (change: ObservedChange) => boolean;
}

const describe = ({ eventName, key, versionId }: ObservedChange): string => `${eventName} of ${key} ${versionId}`;

/** Returns the violations. */
export function checkEvents({ acknowledged, versions, received, isSelected }: EventHistory): string[] {
  const deletions = acknowledged
    .filter(({ key, versionId }) => !versions.some((other) => other.key === key && other.versionId === versionId))
    .map((change) => ({ ...change, eventName: 's3:ObjectRemoved:Delete' }));
  const expected = new Set([...acknowledged, ...versions, ...deletions].filter(isSelected).map(describe));
  const delivered = new Set(received.map(describe));
  return [
    ...[...delivered.difference(expected)].map((event) => `${event} was delivered, but did not happen`),
    ...[...expected.difference(delivered)].map((event) => `${event} was never delivered`),
    ...checkSequencers(received),
  ];
}

/** Ties the sequencers to the order of the changes. `versions` must list each key's versions newest first. */
export function checkVersionOrder({ versions, received }: EventHistory): string[] {
  const sequencers = new Map(received.map((event) => [describe(event), event.sequencer]));
  const sent = versions.filter((version) => sequencers.has(describe(version)));
  const getSequencer = (version: ObservedChange): string => sequencers.get(describe(version)) ?? '';
  return sent.flatMap((version, i) => {
    const newer = sent[i - 1];
    const isInOrder = newer?.key !== version.key || getSequencer(version) < getSequencer(newer);
    return isInOrder ? [] : [`${describe(version)} has no lower sequencer than the next version`];
  });
}

function checkSequencers(received: readonly ReceivedEvent[]): string[] {
  const problems: string[] = [];
  const [byEvent, lastByKey] = [new Map<string, string>(), new Map<string, string>()];
  for (const event of received) {
    const { key, sequencer } = event;
    const name = describe(event);
    const earlier = byEvent.get(name);
    if (earlier !== undefined) {
      if (earlier !== sequencer) problems.push(`${name} was repeated with another sequencer`);
      continue;
    }
    if (sequencer <= (lastByKey.get(key) ?? '')) problems.push(`${name} first arrived out of order`);
    byEvent.set(name, sequencer);
    lastByKey.set(key, sequencer);
  }
  return problems;
}
