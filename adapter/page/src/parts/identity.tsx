import { useState } from 'react';
import { askIdentity, changeIdentity, identity, useWanted } from '../api/identity';

/** IdentityForm asks for a token or a tenant once the node wants one. */
export function IdentityForm() {
  const wanted = useWanted();
  const known = identity();
  const [token, setToken] = useState(known.token ?? '');
  const [tenant, setTenant] = useState(known.tenant ?? '');
  if (!wanted) return null;
  return (
    <form className="identity" aria-label="Sign in" onSubmit={(e) => (e.preventDefault(), changeIdentity({ token: token.trim() || undefined, tenant: tenant.trim() || undefined }))}>
      {wanted.token && <label className="field wide"><span>Token</span><input type="password" autoComplete="current-password" value={token} onChange={(e) => setToken(e.target.value)} /></label>}
      <label className="field"><span>Tenant</span><input value={tenant} placeholder={wanted.token ? 'Optional' : ''} spellCheck={false} onChange={(e) => setTenant(e.target.value)} /></label>
      <button type="submit" className="main">Sign in</button>
      {(known.token || known.tenant) && <button type="button" onClick={() => changeIdentity({})}>Sign out</button>}
    </form>
  );
}

/** IdentityButton says for which tenant the page asks, where a node has several. */
export function IdentityButton() {
  const { token, tenant } = identity();
  const wanted = useWanted();
  if (!token && !tenant) return null;
  return (
    <button type="button" title="Change the token or tenant" onClick={() => askIdentity(wanted ? undefined : { token: token !== undefined })}>
      {tenant ? `Tenant: ${tenant}` : 'Signed in'}
    </button>
  );
}
