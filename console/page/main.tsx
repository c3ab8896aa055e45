/** The console: who is there, and which view the address names. */
import { render, type JSX } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import type { SessionJson as Session } from '../../src/common/domain/api-types.ts';
import { askJson, sendJson, session, wordsOf } from './api.ts';
import { Buckets } from './buckets.tsx';
import { DeletedFiles } from './deleted-files.tsx';
import { Files } from './files.tsx';
import { NoteLine, tellFailure } from './notes.tsx';
import { People } from './people.tsx';
import { Ring } from './ring.tsx';
import { UploadTray } from './upload-tray.tsx';
import { Uploads } from './uploads.ts';
import { ActionForm, Field, Trouble, useAnswer } from './widgets.tsx';

function useHash(): string {
  const [hash, setHash] = useState(location.hash);
  useEffect(() => {
    const onChange = (): void => setHash(location.hash);
    addEventListener('hashchange', onChange);
    return () => removeEventListener('hashchange', onChange);
  }, []);
  return hash;
}

/** What a link that signs in once has behind its "#"; null: the address is no such link. */
const linkToken = (): string | null => /^#\/sign-in\/(\w+)$/.exec(location.hash)?.[1] ?? null;

function App(): JSX.Element | null {
  const [linkError, setLinkError] = useState('');
  const begin = async (): Promise<Session> => {
    const link = linkToken();
    if (link !== null) {
      // It works no second time, so it doesn't stay in the address.
      location.replace('#/');
      await sendJson('POST', '/session', { link }).catch((failure) => {
        setLinkError(wordsOf(failure));
        tellFailure(failure);
      });
    }
    return await askJson<Session>('/session');
  };
  const hash = useHash();
  const { value, error, reload } = useAnswer(begin, []);
  useEffect(() => {
    if (linkToken() !== null) reload();
  }, [hash]);
  session.onEnd = reload;
  if (value === null) return error === '' ? null : <Trouble text={error} />;
  return value.user === null && !value.isOpen ? (
    <SignIn
      trouble={linkError}
      onDone={() => {
        setLinkError('');
        reload();
      }}
    />
  ) : (
    <Console key={value.user?.name} {...value} hash={hash} onEnd={reload} />
  );
}

function SignIn({ trouble, onDone }: { readonly trouble: string; readonly onDone: () => void }): JSX.Element {
  const signIn = async (fields: FormData): Promise<void> => {
    await sendJson('POST', '/session', { accessKey: fields.get('key'), secretKey: fields.get('secret') });
    onDone();
  };
  return (
    <main class="sign-in card">
      <Logo />
      <h1>Sign in</h1>
      <Trouble text={trouble} />
      <ActionForm action={signIn} label="Sign in">
        <Field label="Access key" name="key" autocomplete="username" required autofocus />
        <Field label="Secret key" name="secret" type="password" autocomplete="current-password" required />
      </ActionForm>
    </main>
  );
}

function Logo(): JSX.Element {
  return (
    <svg class="logo" viewBox="0 0 32 32" aria-hidden="true">
      <circle cx="16" cy="16" r="11" />
    </svg>
  );
}

function Console({
  isOpen,
  mayRun,
  user,
  hash,
  onEnd,
}: Session & { readonly hash: string; readonly onEnd: () => void }): JSX.Element {
  const uploads = useMemo(() => new Uploads(), []);
  const has = (role: string): boolean => isOpen || (user?.roles.some((one) => one === role || one === 'own') ?? false);
  const views = { files: 'Files', ...(has('own') && { people: 'People' }), ...(has('see') && { ring: 'Ring' }) };
  const [, named = '', ...parts] = hash.split('/');
  // The address can be of a view that another user had here.
  const view = Object.hasOwn(views, named) ? named : 'files';
  const [bucket = '', ...folders] = named === 'files' || named === 'deleted' ? parts.map(decodeURIComponent) : [];
  const signOut = async (): Promise<void> => {
    await sendJson('DELETE', '/session', {});
    location.hash = '#/';
    onEnd();
  };
  return (
    <>
      <header class="top">
        <a href="#/" class="home" aria-label="dht, all buckets">
          <Logo />
          dht
        </a>
        <nav aria-label="Console">
          {Object.entries(views).map(([name, text]) => (
            <a key={name} href={`#/${name}`} aria-current={name === view ? 'page' : undefined}>
              {text}
            </a>
          ))}
        </nav>
        <span class="who">
          {user === null ? <small>open to everybody</small> : user.name}
          {user !== null && (
            <button type="button" onClick={() => void signOut().catch(tellFailure)}>
              Sign out
            </button>
          )}
        </span>
      </header>
      <main>
        {view === 'people' && <People />}
        {view === 'ring' && <Ring mayRun={mayRun} />}
        {view === 'files' &&
          (bucket === '' ? (
            <Buckets mayCreate={has('own') || user?.mayCreateBuckets === true} />
          ) : named === 'deleted' ? (
            <DeletedFiles key={hash} bucket={bucket} folder={folders.join('/')} />
          ) : (
            <Files key={bucket} bucket={bucket} folder={folders.join('/')} uploads={uploads} />
          ))}
      </main>
      <UploadTray uploads={uploads} />
      <NoteLine />
    </>
  );
}

const root = document.getElementById('app');
if (root !== null) render(<App />, root);
