/** Console entry point: session handling and hash-based routing. */
import { useIsMutating } from '@tanstack/preact-query';
import { render, type JSX } from 'preact';
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import type { SessionJson as Session } from '../../src/common/domain/http/identity-types.ts';
import { ConsoleSignIn, ConsoleSignInByOidc, StartOidcSignIn } from '../../src/common/operations/console.ts';
import { OwnKeys } from './access-keys.tsx';
import { api, BASE_PATH, CALLBACK_PATH, session } from './api.ts';
import { Buckets } from './buckets.tsx';
import { ignoreRepeatedClick, queryClient, useChange, useRead } from './data.ts';
import { DeletedObjects } from './deleted-objects.tsx';
import { formatCount } from './formats.ts';
import { Metrics } from './metrics.tsx';
import { NewKeyDialog } from './new-key-dialog.tsx';
import { ObjectBrowser } from './object-browser.tsx';
import { announce, endSession, loadSession, takeNotice } from './session.ts';
import { hideToasts, showErrorToast, ToastRegion } from './toast.tsx';
import { Users } from './users.tsx';
import { Cluster } from './cluster.tsx';
import { UploadTray } from './upload-tray.tsx';
import { UploadQueue } from './uploads.ts';
import { Webhooks } from './webhooks.tsx';
import { ActionForm, Dialog, Field, ErrorMessage, getFormValue, IsTemporary } from './widgets.tsx';

function useHash(): string {
  const [hash, setHash] = useState(location.hash);
  useEffect(() => {
    const onChange = (): void => setHash(location.hash);
    addEventListener('hashchange', onChange);
    // The hash may have changed between the first render and this effect.
    onChange();
    return () => removeEventListener('hashchange', onChange);
  }, []);
  return hash;
}

/** Returns the token of a one-time sign-in link from the URL fragment, or null if there is none. */
const getLinkToken = (): string | null => /^#\/sign-in\/(\w+)$/.exec(location.hash)?.[1] ?? null;

/** Redeems a sign-in link or the response of an OIDC provider. Removes it from the URL: it is single-use. */
async function signInFromUrl(): Promise<void> {
  const link = getLinkToken();
  const query = location.search;
  if (link !== null) {
    location.replace('#/');
    await api.call(ConsoleSignIn, { body: { link } });
  } else {
    history.replaceState(null, '', `${BASE_PATH}/`);
    await api.call(ConsoleSignInByOidc, { body: { query } });
  }
  announce('signed-in');
}

/** Text that is not valid percent-encoding, as in an address typed by hand, stands for itself. */
function decodeSegment(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

function App(): JSX.Element | null {
  const hash = useHash();
  const hasSignInUrl = getLinkToken() !== null || CALLBACK_PATH.test(location.pathname);
  const [isRedeeming, setRedeeming] = useState(false);
  const urlSignIn = useChange(() => signInFromUrl().finally(() => setRedeeming(false)), true);
  useEffect(() => {
    if (!hasSignInUrl) return;
    setRedeeming(true);
    urlSignIn.run();
  }, [hash]);
  if (hasSignInUrl || isRedeeming) return null;
  return <SessionGate hash={hash} urlError={urlSignIn.error} onSignIn={urlSignIn.reset} />;
}

function SessionGate({
  hash,
  urlError,
  onSignIn,
}: {
  readonly hash: string;
  readonly urlError: string;
  readonly onSignIn: () => void;
}): JSX.Element | null {
  const { value, error, readAt, reload } = useRead(['session'], loadSession);
  session.recheck = reload;
  // An outage must not unmount the page, and uploads continue if the same user signs in again.
  const last = useRef<{ session: Session | null; user: string | null }>({ session: null, user: null }).current;
  last.session = value ?? last.session;
  last.user = value?.user?.id ?? value?.user?.name ?? last.user;
  const current = last.session;
  const isSignedIn = current !== null && (current.user !== null || current.isOpen);
  const uploads = useMemo(() => new UploadQueue(), [last.user]);
  useLayoutEffect(() => {
    const onBeforeUnload = (event: Event): void => void (uploads.unfinished.length > 0 && event.preventDefault());
    addEventListener('beforeunload', onBeforeUnload);
    return () => {
      removeEventListener('beforeunload', onBeforeUnload);
      void uploads.remove(uploads.items);
    };
  }, [uploads]);
  useEffect(() => void (isSignedIn && value !== null && uploads.start()), [readAt]);
  useEffect(() => void (isSignedIn && urlError !== '' && showErrorToast(urlError)), [isSignedIn, urlError]);
  const signOut = (): Promise<void> => uploads.remove(uploads.items).then(endSession);
  if (current === null) return error === '' ? null : <Unavailable error={error} />;
  if (isSignedIn)
    return (
      <IsTemporary.Provider value={current.user?.isTemporary ?? false}>
        <Console key={session.id} {...current} {...{ hash, uploads, signOut }} />
      </IsTemporary.Provider>
    );
  const onDone = (): void => {
    onSignIn();
    announce('signed-in');
    hideToasts();
    reload();
  };
  const reason = last.user === null ? urlError : describeEndedSession(uploads);
  return <SignIn error={error || reason} providers={current.providers} onDone={onDone} />;
}

function describeEndedSession({ unfinished: { length } }: UploadQueue): string {
  const reason = 'Your session has ended. It expired or was signed out, or its access key is no longer valid.';
  return length === 0
    ? reason
    : `${reason} Sign in with an access key of the same user to resume ${formatCount(length, 'upload')}.`;
}

function Unavailable({ error }: { readonly error: string }): JSX.Element {
  return (
    <main class="sign-in card">
      <Logo />
      <h1>The console is unavailable</h1>
      <ErrorMessage text={error} />
      <p>
        This page continues when the node recovers. To find the cause, run <code>dht status</code> on a node.
      </p>
    </main>
  );
}

function SignIn({
  error,
  providers,
  onDone,
}: Pick<Session, 'providers'> & { readonly error: string; readonly onDone: () => void }): JSX.Element {
  const redirect = async (provider: string): Promise<void> => {
    const { url } = await api.call(StartOidcSignIn, { body: { provider, origin } });
    location.assign(url);
  };
  const signIn = async (fields: FormData): Promise<void> => {
    const body = { accessKey: getFormValue(fields, 'key').trim(), secretKey: getFormValue(fields, 'secret') };
    await api.call(ConsoleSignIn, { body });
    onDone();
  };
  return (
    <main class="sign-in card">
      <Logo />
      <h1>Sign in</h1>
      <ErrorMessage text={error} />
      {providers.map(({ name, label }) => (
        <ActionForm key={name} action={() => redirect(name)} label={`Continue with ${label}`} />
      ))}
      {providers.length > 0 && <p class="muted">Or use an access key.</p>}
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

/** The signed-in page. `isOpen` (authentication disabled) and `mayRun` (operator role) are session API fields. */
function Console({
  isOpen,
  mayRun: isOperator,
  user,
  hash,
  uploads,
  signOut,
}: Session & {
  readonly hash: string;
  readonly uploads: UploadQueue;
  readonly signOut: () => Promise<void>;
}): JSX.Element {
  const [isConfirmingSignOut, setConfirmingSignOut] = useState(false);
  const signOutNow = useChange(signOut);
  const onSignOut = (): void => (uploads.unfinished.length > 0 ? setConfirmingSignOut(true) : signOutNow.run());
  const hasRole = (role: string): boolean =>
    isOpen || (user?.roles.some((userRole) => userRole === role || userRole === 'admin') ?? false);
  // Maps URL routes to navigation labels.
  const views = {
    files: 'Buckets',
    ...(user?.mayManageOwnKeys === true && { keys: 'Access keys' }),
    ...(hasRole('admin') && { people: 'Users', webhooks: 'Webhooks' }),
    ...(hasRole('viewer') && { ring: 'Cluster', metrics: 'Metrics' }),
  };
  const [, route = '', ...parts] = hash.split('/');
  // The URL may be left over from another user's session and name a view that this user cannot access.
  const view = Object.hasOwn(views, route) ? route : 'files';
  const [bucket = '', ...folders] = route === 'files' || route === 'deleted' ? parts.map(decodeSegment) : [];
  const path = folders.join('/');
  const folder = path === '' || path.endsWith('/') ? path : `${path}/`;
  return (
    <>
      <header class="top-bar">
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
        <span class="account">
          {user === null ? <small>Authentication disabled</small> : <span class="truncate">{user.name}</span>}
          {user !== null && (
            <button type="button" disabled={signOutNow.isRunning} onClick={onSignOut}>
              Sign out
            </button>
          )}
        </span>
      </header>
      <main>
        {view === 'keys' && user !== null && <OwnKeys user={user.id ?? user.name} currentKey={user.accessKey} />}
        {view === 'people' && <Users isAuthDisabled={isOpen} />}
        {view === 'webhooks' && <Webhooks />}
        {view === 'ring' && (
          <Cluster isOperator={isOperator} isAdmin={hasRole('admin')} showsRing={parts[0] === 'tokens'} />
        )}
        {view === 'metrics' && <Metrics isAdmin={hasRole('admin')} />}
        {view === 'files' &&
          (bucket === '' ? (
            <Buckets mayCreate={hasRole('admin') || user?.mayCreateBuckets === true} />
          ) : route === 'deleted' ? (
            <DeletedObjects key={`${bucket}/${folder}`} bucket={bucket} folder={folder} />
          ) : (
            <ObjectBrowser key={`${bucket}/${folder}`} bucket={bucket} folder={folder} uploads={uploads} />
          ))}
      </main>
      <UploadTray uploads={uploads} />
      {isConfirmingSignOut && (
        <Dialog title="Sign out" onClose={() => setConfirmingSignOut(false)}>
          <ActionForm action={signOut} label="Cancel uploads and sign out" isDanger>
            <p>Signing out cancels the uploads that have not finished.</p>
          </ActionForm>
        </Dialog>
      )}
    </>
  );
}

function ChangeProgress(): JSX.Element | null {
  return useIsMutating({}, queryClient) === 0 ? null : <progress class="changing" aria-label="Applying a change" />;
}

addEventListener('click', ignoreRepeatedClick, { capture: true });
const root = document.getElementById('app');
if (root !== null)
  render(
    <>
      <ChangeProgress />
      <App />
      <ToastRegion />
      <NewKeyDialog />
    </>,
    root,
  );
const notice = takeNotice();
if (notice !== '') showErrorToast(notice);
