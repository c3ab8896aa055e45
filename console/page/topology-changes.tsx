/**
 * Dialogs that preview adding or removing a node or changing the code, and the progress of the rebalance that follows.
 *
 * In the preview API, `refusal` is the reason why the change would be rejected, and `isElsewhere` means that the new
 * node runs on another machine.
 */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type {
  ConversionJson,
  PreviewJson as Preview,
  TopologyChangeJson,
} from '../../src/common/domain/http/topology-types.ts';
import { formatDuration } from '../../src/common/domain/formatting/duration-text.ts';
import { formatRecoveryNote } from '../../src/common/domain/bodies/erasure-code.ts';
import { ChangeTopology, PreviewMembershipChange, RemoveMember } from '../../src/common/operations/cluster.ts';
import type { MemberView, RingView } from '../../src/node/status/node-service.ts';
import { api } from './api.ts';
import { useRead } from './data.ts';
import { getDriveName, RebuildProgress } from './drives.tsx';
import { formatBytes, formatCount, formatPercent } from './formats.ts';
import { showToast } from './toast.tsx';
import { ActionForm, CopyField, Dialog, Field, getFormValue, ErrorMessage } from './widgets.tsx';

export function AddNode({ onClose }: { readonly onClose: () => void }): JSX.Element {
  const [host, setHost] = useState('');
  const { value, error } = useRead(['add-preview', host], (signal) =>
    api.until(signal).call(PreviewMembershipChange, { add: host }),
  );
  return (
    <Dialog title="Add node" onClose={onClose}>
      <ErrorMessage text={error} />
      {value === null && error === '' && <p>Estimating the impact…</p>}
      {(host !== '' || value?.isElsewhere === true) && (
        <ActionForm action={(fields) => Promise.resolve(setHost(getFormValue(fields, 'host')))} label="Show command">
          <Field label="Hostname of the new node" name="host" placeholder="d.example" required />
        </ActionForm>
      )}
      {value !== null && <ImpactSummary preview={value} />}
      {typeof value?.command === 'string' && value.refusal === null && (
        <>
          <CopyField label="Start command" text={value.command} />
          {value.isElsewhere === true && (
            <p>
              <code>secret</code> in the command is the path to a copy of the cluster secret file. The console never
              displays the secret.
            </p>
          )}
          <p>The node joins automatically and then appears in the node list.</p>
        </>
      )}
    </Dialog>
  );
}

export function RemoveNode({
  name,
  isCurrentNode,
  isDown,
  onClose,
}: {
  readonly name: string;
  /** Whether this node serves the current console session. */
  readonly isCurrentNode: boolean;
  readonly isDown: boolean;
  readonly onClose: () => void;
}): JSX.Element {
  const { value, error } = useRead(['remove-preview', name], (signal) =>
    api.until(signal).call(PreviewMembershipChange, { remove: name }),
  );
  const remove = async (): Promise<void> => {
    await api.call(RemoveMember, { body: { member: name } });
    showToast(`${name} is being removed.`);
  };
  return (
    <Dialog title={`Remove ${name}`} onClose={onClose}>
      <ErrorMessage text={error} />
      {value === null && error === '' && <p>Estimating the impact…</p>}
      {value !== null && <ImpactSummary preview={value} />}
      {value?.refusal === null &&
        (value.command === null ? (
          <>
            <p>
              {isDown
                ? 'The node is down, so its data will be re-replicated from the remaining replicas.'
                : 'The node hands off its data and then exits. If restarted, it rejoins the cluster.'}
            </p>
            {isCurrentNode && (
              <p class="warn">This node serves the current console. Continue in the console of another node.</p>
            )}
            <ActionForm action={remove} onDone={onClose} label="Remove node" isDanger />
          </>
        ) : (
          <CopyField label="Removal command" text={value.command} />
        ))}
    </Dialog>
  );
}

/** The recommended codes, each with the number of nodes that it needs. */
const CODES = [
  ['2+1', 3],
  ['2+2', 4],
  ['3+2', 5],
  ['4+2', 6],
  ['6+2', 8],
  ['6+3', 9],
  ['8+4', 12],
  ['12+4', 16],
] as const;

export function ChangeCode({ ring, onClose }: { readonly ring: RingView; readonly onClose: () => void }): JSX.Element {
  const current = ring.coding?.code ?? 'none';
  const [code, setCode] = useState(current);
  const { value: preview, error } = useRead(['code-preview', code], (signal) =>
    api.until(signal).call(ChangeTopology, { body: { code, dryRun: true } }),
  );
  const choices = new Set([
    'none',
    ...CODES.flatMap(([name, width]) => (width <= ring.members.length ? [name] : [])),
    current,
  ]);
  const losses = preview?.conversion?.toleratedLosses ?? 0;
  const convert = async (fields: FormData): Promise<void> => {
    await api.call(ChangeTopology, { body: { code, acceptFewerReplicas: fields.has('accept') } });
    showToast('The conversion has started.');
  };
  return (
    <Dialog title="Erasure code" onClose={onClose}>
      <label class="field">
        <span>Code</span>
        <select value={code} onChange={(event) => setCode(event.currentTarget.value)}>
          {[...choices].map((name) => (
            <option key={name} value={name}>
              {name === 'none' ? 'None (full copies)' : name}
            </option>
          ))}
        </select>
      </label>
      <ErrorMessage text={error} />
      {preview === null && error === '' && <p>Estimating the impact…</p>}
      {preview?.outcome === 'unchanged' && <p>This is the current setting.</p>}
      {preview?.outcome === 'previewed' && (
        <>
          {preview.conversion && (
            <ConversionSummary
              conversion={preview.conversion}
              usable={preview.usableCapacity}
              previous={preview.previousCapacity}
            />
          )}
          <ImpactSummary preview={preview} />
          {preview.refusal === null && (
            <ActionForm key={code} action={convert} onDone={onClose} label="Convert" isDanger>
              {preview.needsConfirmation === true && (
                <label class="check">
                  <input type="checkbox" name="accept" required /> I accept that data survives the loss of only{' '}
                  {formatCount(losses, 'node')}
                </label>
              )}
            </ActionForm>
          )}
        </>
      )}
    </Dialog>
  );
}

function ConversionSummary({
  conversion,
  usable,
  previous,
}: {
  readonly conversion: ConversionJson;
  readonly usable: TopologyChangeJson['usableCapacity'];
  readonly previous: TopologyChangeJson['previousCapacity'];
}): JSX.Element {
  const fullest = conversion.nodes.toSorted((a, b) => b.peakBytes / b.totalBytes - a.peakBytes / a.totalBytes);
  const rows = [
    ['Usable capacity', usable === null ? 'unknown' : formatBytes(usable.totalBytes)],
    ...(previous ? [['Before the conversion', formatBytes(previous.totalBytes)]] : []),
    ['Losses survived', `${conversion.toleratedLosses}${formatRecoveryNote(conversion)}`],
    ['Nodes that can be down', String(conversion.toleratedOutages)],
    ['Data to rewrite', `about ${formatBytes(conversion.bytesToRewrite)}`],
    ...fullest
      .slice(0, 1)
      .map(({ name, peakBytes, totalBytes }) => [
        `Highest peak use (${name})`,
        `${formatBytes(peakBytes)} of ${formatBytes(totalBytes)}`,
      ]),
  ];
  return (
    <div class="impact">
      <dl>
        {rows.map(([name, text]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{text}</dd>
          </div>
        ))}
      </dl>
    </div>
  );
}

function ImpactSummary({ preview }: { readonly preview: Omit<Preview, 'name' | 'command'> }): JSX.Element {
  const { refusal, ranges: rangeCount, bytes, receivers, seconds, isPaceMeasured, bytesPerSecond, risks } = preview;
  if (refusal !== null) return <ErrorMessage text={`Cannot proceed: ${refusal}`} />;
  const throughput = `${formatBytes(bytesPerSecond)}/s`;
  return (
    <div class="impact">
      <dl>
        <div>
          <dt>Data to move</dt>
          <dd>
            about {formatBytes(bytes)} in {formatCount(rangeCount, 'token range')}
          </dd>
        </div>
        {receivers.map((receiver) => (
          <div key={receiver.name}>
            <dt>to {receiver.name}</dt>
            <dd>
              {formatBytes(receiver.bytes)}, {formatCount(receiver.ranges, 'token range')}
            </dd>
          </div>
        ))}
        <div>
          <dt>Estimated duration</dt>
          <dd>{seconds < 10 ? 'a few seconds' : `about ${formatDuration(seconds)}`}</dd>
        </div>
      </dl>
      <small>
        {isPaceMeasured
          ? `Based on the throughput of recent transfers, ${throughput} per node.`
          : `Assumes ${throughput} per node, because no throughput has been measured yet.`}
      </small>
      <ul>
        {risks.map((text) => (
          <li key={text}>{text}</li>
        ))}
      </ul>
    </div>
  );
}

const STATE_LABELS: Readonly<Record<MemberView['state'], string>> = {
  member: '',
  joining: 'is joining',
  leaving: 'is leaving',
  lost: 'is being removed',
};

const MAX_NAMED_CHANGES = 3;

/** A member and its replacement have the same name, and are one change. */
function listChanges(ring: RingView): readonly string[] {
  const changing = ring.members.filter(({ state }) => state !== 'member');
  return Array.from(
    Map.groupBy(changing, ({ name }) => name),
    ([name, [first, second]]) =>
      `${getDriveName(ring, name)} ${first && !second ? STATE_LABELS[first.state] : 'is being replaced'}`,
  );
}

/** Shows the progress of the current rebalance (layout phase `moving`). Renders nothing if there is none. */
export function RebalanceProgress({ ring }: { readonly ring: RingView }): JSX.Element | null {
  if (ring.phase !== 'moving') return null;
  const changes = listChanges(ring);
  const replaced = ring.members.find(
    ({ name, state }) =>
      state === 'joining' && ring.members.some((other) => other.name === name && other.state !== state),
  );
  const rebuilding = ring.hosts.flatMap(({ drives }) => drives).find(({ member }) => member === replaced?.name);
  return (
    <section class="card full-width" aria-labelledby="changes" aria-live="polite">
      <h2 id="changes">
        {changes.length > MAX_NAMED_CHANGES
          ? `Rebalancing: ${changes.length} drives are joining or leaving`
          : changes.join(', ') || 'Rebalancing'}
      </h2>
      {rebuilding?.rebuild && changes.length === 1 ? (
        <RebuildProgress name={rebuilding.name} {...rebuilding.rebuild} />
      ) : (
        <TotalProgress ring={ring} />
      )}
    </section>
  );
}

function TotalProgress({ ring: { rebalance } }: { readonly ring: RingView }): JSX.Element {
  if (rebalance === undefined || rebalance.progress === 1) return <p>Waiting for the nodes to confirm their data.</p>;
  return (
    <>
      <progress aria-label="Rebalance progress" value={rebalance.progress} />
      <p>
        {formatPercent(rebalance.progress)} done, about {formatBytes(rebalance.bytesLeft)} remaining.
      </p>
    </>
  );
}
