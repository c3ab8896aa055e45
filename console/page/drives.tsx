/** The cluster's drives, grouped by host, and the dialogs that service one. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { isSameFileSystem } from '../../src/common/domain/drives/space-level.ts';
import type { DriveJson, HostJson } from '../../src/common/domain/http/drive-types.ts';
import { formatDuration } from '../../src/common/domain/formatting/duration-text.ts';
import { BringDriveOnline, ReplaceDrive, TakeDriveOffline } from '../../src/common/operations/drives.ts';
import type { MemberView, RingView } from '../../src/node/status/node-service.ts';
import { api, ApiError, isOutage } from './api.ts';
import { formatBytes, formatCount, formatPercent } from './formats.ts';
import { showToast } from './toast.tsx';
import { ActionForm, Dialog } from './widgets.tsx';

/** In a larger cluster, only the hosts that need attention start expanded. */
const MAX_EXPANDED_DRIVES = 16;
const POLL_INTERVAL_MS = 1000;
const MAX_POLLS = 60;

type Action = 'offline' | 'online' | 'replace';

interface ServiceRequest {
  readonly action: Action;
  readonly drive: DriveJson;
}

export interface DrivePermissions {
  /** Null unless the user may remove members. */
  readonly onRemove: ((member: MemberView) => void) | null;
  /** Null unless the user may service drives. */
  readonly onService: ((request: ServiceRequest) => void) | null;
}

const ACTION_LABELS: Readonly<Record<Action, string>> = {
  offline: 'Take offline',
  online: 'Bring online',
  replace: 'Replace',
};

function getStyle({ state }: DriveJson): 'up' | 'new' | 'warn' | 'bad' {
  if (state === 'ok') return 'up';
  if (state === 'rebuilding') return 'new';
  return ['down', 'unresponsive', 'corrupt', 'full'].includes(state) ? 'bad' : 'warn';
}

/** Returns the HOST:/path of a member, or its own name if no drive has it. */
export function getDriveName({ hosts }: RingView, member: string): string {
  return hosts.flatMap(({ drives }) => drives).find((drive) => drive.member === member)?.name ?? member;
}

const formatState = (state: DriveJson['state']): string => state.replace('-', ' ');
const needsAttention = ({ drives }: HostJson): boolean => drives.some(({ state }) => state !== 'ok');

export function Hosts({ ring, onService, onRemove }: DrivePermissions & { readonly ring: RingView }): JSX.Element {
  const isSmall = ring.hosts.flatMap(({ drives }) => drives).length <= MAX_EXPANDED_DRIVES;
  const hosts = isSmall
    ? ring.hosts
    : ring.hosts.toSorted((a, b) => Number(needsAttention(b)) - Number(needsAttention(a)));
  const members = new Map(ring.members.map((member) => [member.name, member]));
  const renderRow = ({ isSupervised = true }: HostJson, drive: DriveJson): JSX.Element => (
    <DriveRow
      key={drive.name}
      drive={drive}
      member={members.get(drive.member ?? '')}
      onService={isSupervised ? onService : null}
      onRemove={members.size > 1 ? onRemove : null}
    />
  );
  return (
    <>
      {hosts.map((host) => (
        <Host key={host.name} host={host} isSmall={isSmall} renderRow={(drive) => renderRow(host, drive)} />
      ))}
    </>
  );
}

function Host({
  host,
  isSmall,
  renderRow,
}: {
  readonly host: HostJson;
  readonly isSmall: boolean;
  readonly renderRow: (drive: DriveJson) => JSX.Element;
}): JSX.Element {
  const [choice, setChoice] = useState<boolean | null>(null);
  const isOpen = choice ?? (isSmall || needsAttention(host));
  const { name, zone, drives } = host;
  const isFirstOnFileSystem = (drive: DriveJson): boolean => drives.find((it) => isSameFileSystem(drive, it)) === drive;
  const reporting = drives.filter((drive) => drive.usedBytes !== null && isFirstOnFileSystem(drive));
  const sum = (field: 'usedBytes' | 'totalBytes'): number => reporting.reduce((all, it) => all + (it[field] ?? 0), 0);
  const toggle = (event: Event): void => {
    event.preventDefault();
    setChoice(!isOpen);
  };
  return (
    <details class="host" open={isOpen}>
      <summary onClick={toggle}>
        <strong>{name}</strong>
        {zone !== '' && <small>zone {zone}</small>}
        {!host.isOnline && <span class="state bad">host is down</span>}
        {Array.from(
          Map.groupBy(drives, ({ state }) => state),
          ([state, group]) => (
            <span key={state} class={`state ${group[0] === undefined ? '' : getStyle(group[0])}`}>
              {group.length} {formatState(state)}
            </span>
          ),
        )}
        {reporting.length > 0 && <small class="total">{formatUsage(sum('usedBytes'), sum('totalBytes'))}</small>}
      </summary>
      {isOpen && (
        <table aria-label={`Drives of ${name}`}>
          <thead>
            <tr>
              <th scope="col">Drive</th>
              <th scope="col">State</th>
              <th scope="col">Usage</th>
              <td />
            </tr>
          </thead>
          <tbody>{drives.map(renderRow)}</tbody>
        </table>
      )}
    </details>
  );
}

function formatUsage(usedBytes: number, totalBytes: number): string {
  return totalBytes === 0 ? 'unknown' : `${formatBytes(usedBytes)} of ${formatBytes(totalBytes)}`;
}

function listActions({ state, isOnline }: DriveJson): readonly Action[] {
  if (isOnline || state === 'starting') return ['offline'];
  return state === 'offline' ? ['replace', 'online'] : ['offline', 'replace'];
}

function DriveRow({
  drive,
  member,
  onService,
  onRemove,
}: DrivePermissions & {
  readonly drive: DriveJson;
  readonly member: MemberView | undefined;
}): JSX.Element {
  const { name, path, state, reason, rebuild, usedBytes, totalBytes } = drive;
  return (
    <tr>
      <th scope="row">
        {path ?? name} {path !== null && drive.member !== null && <small>{drive.member}</small>}
      </th>
      <td>
        <span class={`state ${getStyle(drive)}`}>{formatState(state)}</span>
        {reason !== null && <small class="sentence">{reason}</small>}
        {/* `trouble` is the API's field name for the description of a down member. */}
        {typeof member?.trouble === 'string' && !drive.isOnline && state !== 'starting' && (
          <small class="sentence">{member.trouble}</small>
        )}
        {rebuild !== null && <RebuildProgress name={name} {...rebuild} />}
      </td>
      <td>
        {usedBytes === null || totalBytes === null ? (
          <span class="muted">{totalBytes === null ? 'unknown' : `unknown, of ${formatBytes(totalBytes)}`}</span>
        ) : (
          <>
            <meter aria-label={`Usage of ${name}`} high={0.85} value={usedBytes / (totalBytes || 1)} />
            {formatUsage(usedBytes, totalBytes)}
          </>
        )}
      </td>
      <td class="number">
        {onService !== null &&
          listActions(drive).map((action) => (
            <RowButton
              key={action}
              label={ACTION_LABELS[action]}
              subject={name}
              onClick={() => onService({ action, drive })}
            />
          ))}
        {onRemove !== null && member?.state === 'member' && (
          <RowButton label="Remove" subject={member.name} onClick={() => onRemove(member)} />
        )}
      </td>
    </tr>
  );
}

function RowButton(props: {
  readonly label: string;
  readonly subject: string;
  readonly onClick: () => void;
}): JSX.Element {
  return (
    <button type="button" class="plain" aria-label={`${props.label} ${props.subject}`} onClick={props.onClick}>
      {props.label}
    </button>
  );
}

export function RebuildProgress({
  name,
  progress,
  bytesLeft,
  estimatedSeconds,
}: NonNullable<DriveJson['rebuild']> & { readonly name: string }): JSX.Element {
  return (
    <small>
      <progress aria-label={`Rebuild of ${name}`} value={progress} /> {formatPercent(progress)}
      {bytesLeft > 0 && `, ${formatBytes(bytesLeft)} left`}
      {estimatedSeconds !== null && `, about ${formatDuration(estimatedSeconds)}`}
    </small>
  );
}

interface DialogText {
  readonly title: string;
  readonly text: string;
  readonly label: string;
  readonly done: string;
}

function describeAction(action: Action, name: string): DialogText {
  switch (action) {
    case 'offline':
      return {
        title: `Take ${name} offline`,
        text:
          'Its node stops and stays stopped, so that you can unmount the drive. Then mount a new drive at the same ' +
          'path and choose Replace, or bring this one online again.',
        label: 'Take drive offline',
        done: `${name} is offline and can be unmounted.`,
      };
    case 'online':
      return {
        title: `Bring ${name} online`,
        text: 'The same drive must be mounted, with its data. Its node starts and catches up.',
        label: 'Bring drive online',
        done: `${name} is starting.`,
      };
    case 'replace':
      return {
        title: `Replace ${name}`,
        text:
          "First mount an empty drive at this path, and make the server's user its owner. If the server runs in a " +
          'container, restart that. The drive is then rebuilt from the other drives. Keep the old disk until the ' +
          'cluster is healthy.',
        label: 'Accept new drive',
        done: `${name} is accepted and will be rebuilt.`,
      };
  }
}

export function DriveDialog({
  action,
  drive: { name },
  onClose,
}: ServiceRequest & { readonly onClose: () => void }): JSX.Element {
  const [isRefused, setRefused] = useState(false);
  const { title, text, label, done } = describeAction(action, name);
  const submit = async (fields: FormData): Promise<void> => {
    await runAction(action, name, fields.has('force')).catch((error: unknown) => {
      if (error instanceof ApiError && error.code === 'DHT_ERR_DRIVE_NEEDED') setRefused(true);
      throw error;
    });
    showToast(done);
  };
  return (
    <Dialog title={title} onClose={onClose}>
      <p>{text}</p>
      <ActionForm
        action={submit}
        onDone={onClose}
        label={label}
        isDanger={action !== 'online'}
        busyText="Waiting for the host…"
      >
        {isRefused && (
          <label class="check">
            <input type="checkbox" name="force" /> Force: I accept that data may become unavailable or be lost
          </label>
        )}
      </ActionForm>
    </Dialog>
  );
}

async function runAction(action: Action, drive: string, force: boolean): Promise<unknown> {
  if (action === 'online') return await api.call(BringDriveOnline, { body: { drive } });
  if (action === 'replace') return await api.call(ReplaceDrive, { body: { drive, force } });
  let result = await api.call(TakeDriveOffline, { body: { drive, force } });
  for (let polls = 0; result.state !== 'offline'; polls++) {
    if (polls === MAX_POLLS)
      throw new Error(`A process is still blocked on the drive after ${formatCount(polls, 'second')}. Try again.`);
    await new Promise((resolve) => {
      setTimeout(resolve, POLL_INTERVAL_MS);
    });
    result = await api.call(TakeDriveOffline, { body: { drive } }).catch((error: unknown) => {
      // The node that was serving this console may be the one that stops.
      if (isOutage(error)) return result;
      throw error;
    });
  }
  return result;
}
