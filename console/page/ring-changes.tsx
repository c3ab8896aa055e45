/** Nodes come and go: what that would do, said before it happens, and how far it is once it does. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { PreviewJson as Preview } from '../../src/common/domain/api-types.ts';
import type { CapacityView, MemberView, RingView } from '../../src/node/status/node-service.ts';
import { askJson, sendJson } from './api.ts';
import { bytesText, countText, secondsText } from './formats.ts';
import { tell } from './notes.tsx';
import { ActionForm, CopyText, Dialog, Field, textOf, Trouble, useAnswer } from './widgets.tsx';

/** Milliseconds between two looks at what is left to copy. */
const LOOK_MS = 2000;

export function AddNode({ onClose }: { readonly onClose: () => void }): JSX.Element {
  const [host, setHost] = useState('');
  const { value, error } = useAnswer(
    () => askJson<Preview>(`/admin/v1/ring/preview?add=${encodeURIComponent(host)}`),
    [host],
  );
  return (
    <Dialog title="Add a node" onClose={onClose}>
      <Trouble text={error} />
      {value === null && error === '' && <p>Looking at what it would do …</p>}
      {value?.isElsewhere === true && (
        <ActionForm action={(fields) => Promise.resolve(setHost(textOf(fields, 'host')))} label="Show the command">
          <Field label="Name of the new machine" name="host" value={host} placeholder="d.example" required />
        </ActionForm>
      )}
      {value !== null && <Effect preview={value} />}
      {typeof value?.command === 'string' && value.refusal === null && (
        <>
          <CopyText label="Start it with" text={value.command} />
          {value.isElsewhere === true && (
            <p>
              <code>secret</code> is a copy of the file with the ring&rsquo;s secret. This page never shows it.
            </p>
          )}
          <p>It joins by itself, and shows up among the members.</p>
        </>
      )}
    </Dialog>
  );
}

export function RemoveNode({
  name,
  isHere,
  isDown,
  onClose,
}: {
  readonly name: string;
  /** It is the node that this page comes from. */
  readonly isHere: boolean;
  readonly isDown: boolean;
  readonly onClose: () => void;
}): JSX.Element {
  const { value, error } = useAnswer(
    () => askJson<Preview>(`/admin/v1/ring/preview?remove=${encodeURIComponent(name)}`),
    [name],
  );
  const remove = async (): Promise<void> => {
    await sendJson('POST', '/admin/v1/ring/remove', { member: name });
    tell(`${name} is being removed.`);
    onClose();
  };
  return (
    <Dialog title={`Remove ${name}`} onClose={onClose}>
      <Trouble text={error} />
      {value === null && error === '' && <p>Looking at what it would do …</p>}
      {value !== null && <Effect preview={value} />}
      {value?.refusal === null &&
        (value.command === null ? (
          <>
            <p>
              {isDown
                ? 'It is down, so the others make the missing copies from those that they have.'
                : 'It hands its files over first, and then ends by itself. Started again, it joins again.'}
            </p>
            {isHere && <p class="warn">This page comes from it. Go on at the console of another node.</p>}
            <ActionForm action={remove} label="Remove this node" isDanger />
          </>
        ) : (
          <CopyText label="Remove it with" text={value.command} />
        ))}
    </Dialog>
  );
}

function Effect({ preview }: { readonly preview: Preview }): JSX.Element {
  const { refusal, arcs, bytes, receivers, seconds, isPaceMeasured, bytesPerSecond, risks } = preview;
  if (refusal !== null) return <Trouble text={`Not now: ${refusal}`} />;
  const pace = `${bytesText(bytesPerSecond)}/s`;
  return (
    <div class="effect">
      <dl>
        <div>
          <dt>Moves</dt>
          <dd>
            about {bytesText(bytes)}, in {countText(arcs, 'part')} of the ring
          </dd>
        </div>
        {receivers.map((receiver) => (
          <div key={receiver.name}>
            <dt>to {receiver.name}</dt>
            <dd>
              {bytesText(receiver.bytes)}, {countText(receiver.arcs, 'part')}
            </dd>
          </div>
        ))}
        <div>
          <dt>Takes</dt>
          <dd>{seconds < 10 ? 'a few seconds' : `about ${secondsText(seconds)}`}</dd>
        </div>
      </dl>
      <small>
        {isPaceMeasured
          ? `By the pace of the last copies in this ring, ${pace} for each node.`
          : `Nobody has measured this ring yet, so ${pace} for each node is assumed.`}
      </small>
      <ul>
        {risks.map((text) => (
          <li key={text}>{text}</li>
        ))}
      </ul>
    </div>
  );
}

const IN_WORDS: Readonly<Record<MemberView['state'], string>> = {
  member: '',
  joining: 'is joining',
  leaving: 'is leaving',
  lost: 'is being replaced',
};

/** What comes and goes now, and how much is still to be copied; nothing when all stay. */
export function Changes({ ring }: { readonly ring: RingView }): JSX.Element | null {
  const isMoving = ring.phase === 'moving';
  const [left, setLeft] = useState<Left>(NOTHING_LEFT);
  useEffect(() => {
    setLeft(NOTHING_LEFT);
    if (!isMoving) return;
    const look = (): void => {
      askJson<CapacityView>('/admin/v1/ring/capacity').then(
        ({ members }) => setLeft((last) => leftOf(members, last)),
        // The ring's own view says that this node doesn't answer.
        () => undefined,
      );
    };
    look();
    const timer = setInterval(look, LOOK_MS);
    return () => clearInterval(timer);
  }, [isMoving, ring.epoch]);
  if (!isMoving) return null;
  const changing = ring.members.filter(({ state }) => state !== 'member');
  return (
    <section class="card all" aria-labelledby="changes" aria-live="polite">
      <h2 id="changes">{changing.map(({ name, state }) => `${name} ${IN_WORDS[state]}`).join(', ') || 'Data moves'}</h2>
      <progress aria-label="Copied" max={left.most || 1} value={left.most - left.arcs} />
      <p>
        {left.arcs === 0
          ? 'Nearly done.'
          : `Still to be copied: ${countText(left.arcs, 'part')} of the ring` +
            (left.bytes === 0 ? '.' : `, about ${bytesText(left.bytes)}.`)}
      </p>
    </section>
  );
}

interface Left {
  readonly arcs: number;
  readonly bytes: number;
  /** Arcs at the beginning. */
  readonly most: number;
}

const NOTHING_LEFT: Left = { arcs: 0, bytes: 0, most: 0 };

function leftOf(members: CapacityView['members'], { most }: Left): Left {
  const sum = (count: 'arcsLeft' | 'bytesLeft'): number =>
    members.reduce((total, { capacity }) => total + (capacity?.[count] ?? 0), 0);
  const arcs = sum('arcsLeft');
  return { arcs, bytes: sum('bytesLeft'), most: Math.max(most, arcs) };
}
