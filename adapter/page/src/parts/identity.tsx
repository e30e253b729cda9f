import { type FormEvent, useState } from 'react';
import { useAction } from '../api/action';
import { type ApiError, data, hasStatus } from '../api/client';
import { type Identity, changeIdentity, identity, identityChanged } from '../api/identity';
import { removeLogin } from '../api/login';
import type { Provider } from '../api/provider';
import { reader, useRead } from '../api/read';
import { type Grant, type Session, fetchSession, mayAdminister } from '../api/session';
import { fetchProviders, signOut, startSignIn } from '../api/signin';
import { Failure } from './state';

const hasCredentials = Boolean(identity.token || identity.subject || identity.tenant);

const signOutButton = <button type="button" onClick={() => void signOut()}>Sign out</button>;

/** checkExists protects an operator, who may select any name, from a misspelt one. Only an administrator can list the tenants. */
async function checkExists(as: Identity, session: Session) {
  if (!as.tenant || !session.operator || !mayAdminister(session)) return;
  const known = await data<{ name: string }[]>('api/v1/admin/tenants', {}, { as, tenant: '' }).catch(() => undefined); // An outage must not prevent a switch.
  const unknown = known && session.tenant.split('|').find((name) => !known.some((t) => t.name === name));
  if (unknown) throw new Error(`There is no tenant ${unknown}. You can create it under Status > Tenants.`);
}

/** useSignIn checks credentials with the server before it stores them. */
function useSignIn(initial?: Error) {
  const [submitted, setSubmitted] = useState(false);
  const { run, pending, done, error } = useAction(async ({ token = '', subject, tenant = '' }: Identity) => {
    const next: Identity = { token: token.trim() || undefined, subject, tenant: tenant.trim() || undefined };
    if (/[^ -~]/.test(token.trim() + tenant.trim())) throw new Error('Tokens and tenant names contain only ASCII characters.');
    const session = await fetchSession(next).catch((e: Error) => {
      throw hasStatus(e, 0) ? new Error('No response arrived. Try again.') : e; // The banner disappears when the node is back.
    });
    await checkExists(next, session);
    if (identityChanged()) throw new Error('You have signed out or switched accounts in the meantime.'); // A late response must not store the token again.
    if (identity.subject && !subject) await removeLogin();
    changeIdentity(next);
  });
  const submit = (e: FormEvent, next: Identity) => {
    e.preventDefault();
    setSubmitted(true);
    run(next);
  };
  return { error: submitted ? error : initial, busy: pending || done, submit };
}

/** Rejected replaces the view until the server accepts the user. reason is the server's response to the stored credentials. */
export function Rejected({ reason, signInError }: { reason: ApiError; signInError?: Error }) {
  if (identity.subject && reason.status !== 401) return <NoAccess reason={reason} />;
  const needsToken = Boolean(reason.needsToken || identity.token || identity.subject);
  const byHeader = reason.status === 401 && reason.message.includes('X-Scope-OrgID');
  return <SignIn needsToken={needsToken && !byHeader} offersToken={byHeader} reason={signInError ?? (hasCredentials ? reason : undefined)} />;
}

/** NoAccess is for a user who signed in through a provider, but matches no rule (403) or must choose a tenant (400). */
function NoAccess({ reason }: { reason: ApiError }) {
  const [tenant, setTenant] = useState('');
  const { error, busy, submit } = useSignIn();
  const mustChoose = reason.status === 400;
  const title = mustChoose ? 'Choose a tenant' : 'Access denied';
  return (
    <main className="view">
      <form className="panel sign-in" aria-label={title} onSubmit={(e) => submit(e, { ...identity, tenant })}>
        <h1>{title}</h1>
        <Failure error={error ?? reason} />
        {mustChoose || identity.tenant ? (
          <>
            <label>Tenant<input readOnly={busy} required={mustChoose} autoFocus autoCapitalize="none" autoComplete="off" spellCheck={false} value={tenant} onChange={(e) => setTenant(e.target.value)} /></label>
            <button type="submit" className="main" disabled={busy}>Continue</button>
          </>
        ) : <p className="quiet">Send this message to your administrator, or sign out to use another account.</p>}
        {signOutButton}
      </form>
    </main>
  );
}

/** Providers has a sign-in button for each OpenID Connect provider. */
function Providers({ providers }: { providers: Provider[] }) {
  const { run: start, pending: busy, error } = useAction(startSignIn);
  return (
    <>
      {providers.map((p) => <button key={p.issuer + p.clientId} type="button" className="main" disabled={busy || !isSecureContext} onClick={() => start(p)}>Sign in with {p.name}</button>)}
      {!isSecureContext && <p className="note warn">Single sign-on requires a secure context. Open this page over HTTPS, or on localhost.</p>}
      {error && <Failure error={error} />}
      <p className="separator">or</p>
    </>
  );
}

const providerList = reader('api/v1/status/sign_in', (_: void, { signal }) => fetchProviders(signal));

/**
 * SignIn offers the providers and a form for a token, or asks for a tenant. In header mode, offersToken also lets an operator
 * sign in without a tenant. reason is why the last credentials failed.
 */
export function SignIn({ needsToken, offersToken, reason }: { needsToken: boolean; offersToken?: boolean; reason?: Error }) {
  const [token, setToken] = useState('');
  const [tenant, setTenant] = useState('');
  const { error, busy, submit } = useSignIn(reason);
  // The token form works without this list, so a failure is not shown.
  const providers = useRead(providerList(), { enabled: needsToken }).data ?? [];
  return (
    <main className="view">
      <form className="panel sign-in" aria-label="Sign in" onSubmit={(e) => submit(e, { token: needsToken || offersToken ? token : identity.token, tenant })}>
        <h1>Sign in</h1>
        {error && <Failure error={error} />}
        {providers.length > 0 && <Providers providers={providers} />}
        <p className="quiet">{needsToken ? 'Enter an API token with the read permission. It is stored in this browser until you sign out.' : 'Enter the name of the tenant whose metrics you want to view.'}</p>
        {needsToken && <label>Token<input type="password" readOnly={busy} required autoFocus autoComplete="current-password" value={token} onChange={(e) => setToken(e.target.value)} /></label>}
        <label>
          {needsToken ? 'Tenant (optional)' : 'Tenant'}
          <input readOnly={busy} required={!needsToken && !token} autoFocus={!needsToken} autoCapitalize="none" autoComplete="off" spellCheck={false} value={tenant} onChange={(e) => setTenant(e.target.value)} />
        </label>
        {offersToken && <label>Or an operator token<input type="password" readOnly={busy} autoComplete="current-password" value={token} onChange={(e) => setToken(e.target.value)} /></label>}
        <button type="submit" className={providers.length > 0 ? undefined : 'main'} disabled={busy}>Sign in</button>
        {hasCredentials && signOutButton}
        {needsToken && <p className="quiet">Ask your administrator for a token. On a new installation, create one with <code>herringbone token first</code>.</p>}
      </form>
    </main>
  );
}

function Grants({ grants }: { grants: Grant[] }) {
  return (
    <ul className="grants" aria-label="Your access">
      {grants.map((g, i) => (
        <li key={i}>
          <b>{g.operator ? 'All tenants (operator)' : `Tenant ${g.tenant}`}</b>: {g.permissions.join(', ')}
          <br />
          {g.selectors ? <code>{g.selectors.join(' or ')}</code> : 'All series'}
        </li>
      ))}
    </ul>
  );
}

/** Account shows the user and the current tenant, and opens a menu to switch tenants or sign out. */
export function Account({ session }: { session: Session }) {
  const { tenants = [], tokenMode, tokenName, user, grants, operator, permissions, multiTenancy } = session;
  const [tenant, setTenant] = useState(identity.tenant ?? '');
  const { error, busy, submit } = useSignIn();
  if (!multiTenancy && !hasCredentials) return null;
  const canSwitch = multiTenancy && (operator || (tokenMode ? tenants.length > 1 : identity.tenant === session.tenant));
  return (
    <>
      <button type="button" className="account" title="Account" popoverTarget="account">
        {user && `${user} · `}
        {!multiTenancy ? 'Account' : session.tenant ? `Tenant: ${session.tenant}` : 'No tenant'}
      </button>
      <form id="account" popover="auto" aria-label="Account" onSubmit={(e) => submit(e, { ...identity, tenant })}>
        {tokenName && <p>Signed in with {operator && 'operator '}token <b>{tokenName}</b> ({permissions.join(', ')}).</p>}
        {user && <p>Signed in as <b>{user}</b>.</p>}
        {grants && <Grants grants={grants} />}
        {session.selectors && !grants && <p>Access is restricted to series that match <code>{session.selectors.join(' or ')}</code>.</p>}
        {multiTenancy && !canSwitch && !tokenName && !user && <p>Your proxy selects the tenant.</p>}
        {canSwitch && (
          <div className="actions">
            <input aria-label="Switch to tenant" readOnly={busy} list="own-tenants" placeholder="Tenant" autoCapitalize="none" spellCheck={false} value={tenant} onChange={(e) => setTenant(e.target.value)} />
            <datalist id="own-tenants">{tenants.map((t) => <option key={t} value={t} />)}</datalist>
            <button type="submit" disabled={busy}>Switch</button>
          </div>
        )}
        {error && <Failure error={error} />}
        {hasCredentials && signOutButton}
      </form>
    </>
  );
}
