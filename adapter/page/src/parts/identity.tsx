import { type FormEvent, useState } from 'react';
import { type Identity, changeIdentity, identity } from '../api/identity';
import { type Session, fetchSession, signOut } from '../api/session';
import { Failure } from './state';

const hasCredentials = Boolean(identity.token || identity.tenant);

/** useSignIn checks credentials with the server before it stores them. */
function useSignIn(initial?: Error) {
  const [error, setError] = useState(initial);
  const [busy, setBusy] = useState(false);
  const submit = async (e: FormEvent, token: string, tenant: string) => {
    e.preventDefault();
    const next: Identity = { token: token.trim() || undefined, tenant: tenant.trim() || undefined };
    setBusy(true);
    setError(undefined);
    try {
      if (/[^ -~]/.test(token.trim() + tenant.trim())) throw new Error('Tokens and tenant names contain only ASCII characters.');
      await fetchSession(next);
      changeIdentity(next);
    } catch (failure) {
      setError(failure as Error);
      setBusy(false);
    }
  };
  return { error, busy, submit };
}

/** SignIn replaces the view until the server accepts the user. reason is why it rejected the stored credentials. */
export function SignIn({ needsToken, reason }: { needsToken: boolean; reason?: Error }) {
  const [token, setToken] = useState('');
  const [tenant, setTenant] = useState('');
  const { error, busy, submit } = useSignIn(hasCredentials ? reason : undefined);
  return (
    <main className="view">
      <form className="panel sign-in" aria-label="Sign in" onSubmit={(e) => void submit(e, token, tenant)}>
        <h1>Sign in</h1>
        <p className="quiet">{needsToken ? 'Enter an API token with the read permission. It is stored in this browser until you sign out.' : 'Enter the name of the tenant whose metrics you want to view.'}</p>
        {needsToken && <label>Token<input type="password" required autoFocus autoComplete="current-password" value={token} onChange={(e) => setToken(e.target.value)} /></label>}
        <label>
          {needsToken ? 'Tenant (optional)' : 'Tenant'}
          <input required={!needsToken} autoFocus={!needsToken} autoCapitalize="none" autoComplete="off" spellCheck={false} value={tenant} onChange={(e) => setTenant(e.target.value)} />
        </label>
        {error && <Failure error={error} />}
        <button type="submit" className="main" disabled={busy}>Sign in</button>
        {hasCredentials && <button type="button" onClick={signOut}>Sign out</button>}
        {needsToken && <p className="quiet">Ask your administrator for a token. On a new installation, create one with <code>herringbone token first</code>.</p>}
      </form>
    </main>
  );
}

/** Account shows the current tenant, and opens a menu to switch tenants or sign out. */
export function Account({ session }: { session: Session }) {
  const { tenants = [], tokenMode, tokenName, operator, permissions, multiTenancy } = session;
  const [tenant, setTenant] = useState(identity.tenant ?? '');
  const { error, busy, submit } = useSignIn();
  if (!multiTenancy && !hasCredentials) return null;
  const canSwitch = multiTenancy && (operator || (tokenMode ? tenants.length > 1 : identity.tenant === session.tenant));
  return (
    <>
      <button type="button" className="account" title="Account" popoverTarget="account">
        {!multiTenancy ? 'Account' : session.tenant ? `Tenant: ${session.tenant}` : 'No tenant'}
      </button>
      <form id="account" popover="auto" aria-label="Account" onSubmit={(e) => void submit(e, identity.token ?? '', tenant)}>
        {tokenName && <p>Signed in with {operator && 'operator '}token <b>{tokenName}</b> ({permissions.join(', ')}).</p>}
        {session.selectors && <p>Access is restricted to series that match <code>{session.selectors.join(' or ')}</code>.</p>}
        {multiTenancy && !canSwitch && !tokenName && <p>Your proxy selects the tenant.</p>}
        {canSwitch && (
          <div className="actions">
            <input aria-label="Switch to tenant" list="own-tenants" placeholder="Tenant" autoCapitalize="none" spellCheck={false} value={tenant} onChange={(e) => setTenant(e.target.value)} />
            <datalist id="own-tenants">{tenants.map((t) => <option key={t} value={t} />)}</datalist>
            <button type="submit" disabled={busy}>Switch</button>
          </div>
        )}
        {error && <Failure error={error} />}
        {hasCredentials && <button type="button" onClick={signOut}>Sign out</button>}
      </form>
    </>
  );
}
