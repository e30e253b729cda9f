import { useState } from 'react';
import { useAction } from '../api/action';
import { data } from '../api/client';
import { identity } from '../api/identity';
import { get, useRead } from '../api/read';
import { useSession, widestScope } from '../api/session';
import { type Column, DataGrid } from '../parts/grid';
import { Empty, Failure, Notes } from '../parts/state';
import { Time } from '../parts/time';

export const tokensPath = 'api/v1/admin/tokens';
const pathOf = (t: Token) => `${tokensPath}/${encodeURIComponent(t.id)}`;

/** The list of tenants counts their tokens. */
const changes = [tokensPath, 'api/v1/admin/tenants'];

const timeOf = (seconds: number) => <Time at={new Date(seconds * 1000).toISOString()} />;

interface Token {
  /** Set in the response to a change that may not have reached all nodes. */
  warning?: string;
  id: string;
  name: string;
  tenants?: string[];
  operator?: boolean;
  rights: string[];
  selectors?: string[];
  created?: number;
  expires?: number;
  token?: string;
}

const rights = [['read', 'Read'], ['write', 'Write'], ['delete', 'Delete'], ['rules', 'Rules'], ['admin', 'Admin']] as const;

/** Tokens lists those that may be revoked here, makes new ones, and edits their selectors. */
export function Tokens() {
  const [warning, setWarning] = useState<string>();
  const [editing, setEditing] = useState<Token>();
  const asked = useRead(get<Token[]>(tokensPath, {}, widestScope(useSession())));
  const revocation = useAction(async (t: Token) => setWarning((await data<Token>(pathOf(t), {}, { method: 'DELETE' })).warning), changes);
  const revoke = (t: Token) => confirm(`Revoke token ${t.name} (ID ${t.id})? Clients that use it will lose access.`) && revocation.run(t);
  const close = (saved?: Token) => {
    setWarning(saved?.warning);
    setEditing(undefined);
  };
  const all: Column<Token>[] = [
    { name: 'Name', key: (t) => t.name, cell: (t) => t.name },
    { name: 'ID', cell: (t) => <code>{t.id}</code> },
    { name: 'Tenants', key: (t) => (t.tenants ?? []).join(), cell: (t) => (t.operator ? 'All (operator token)' : t.tenants?.join(', ')) },
    { name: 'Permissions', cell: (t) => t.rights.join(', ') },
    { name: 'Series', cell: (t) => (t.selectors ? <code>{t.selectors.join(' or ')}</code> : 'All') },
    { name: 'Created', key: (t) => t.created || null, cell: (t) => (t.created ? timeOf(t.created) : '–') },
    { name: 'Expires', key: (t) => t.expires ?? Infinity, cell: (t) => (t.expires ? timeOf(t.expires) : 'Never') },
    { name: 'Actions', cell: (t) => t.id.startsWith('declared:') ? 'Declared in the configuration' : <><button type="button" onClick={() => setEditing(t)}>Edit selectors</button> <button type="button" disabled={revocation.pending} onClick={() => revoke(t)}>Revoke</button></> },
  ];
  return (
    <section className="panel">
      <h2>Tokens</h2>
      <TokenForm />
      {editing && <SelectorsForm key={editing.id} token={editing} close={close} />}
      {revocation.error && <Failure error={revocation.error} />}
      {asked.error && <Failure error={asked.error} />}
      <Notes texts={warning ? [`Warning: ${warning}.`] : []} />
      {asked.data?.length === 0 && <Empty>No tokens.</Empty>}
      {asked.data && asked.data.length > 0 && <DataGrid label="Tokens" columns={all} rows={asked.data} height={320} />}
    </section>
  );
}

const nonEmpty = (typed: string[]) => typed.filter((s) => s.trim() !== '');

function SelectorFields({ typed, setTyped }: { typed: string[]; setTyped: (typed: string[]) => void }) {
  const { selectors } = useSession();
  return (
    <>
      {typed.map((text, i) => (
        <label key={i} className="field wide selector">
          <span>{i === 0 ? 'Restrict to series (optional)' : 'Or series'}</span>
          <input value={text} placeholder={selectors?.[0] ?? '{namespace="shop"}'} spellCheck={false} onChange={(e) => setTyped(typed.map((s, k) => (k === i ? e.target.value : s)))} />
        </label>
      ))}
      {nonEmpty(typed).length === typed.length && <button type="button" onClick={() => setTyped([...typed, ''])}>Add selector</button>}
    </>
  );
}

/** SelectorsForm replaces the selectors of a token. Its secret stays the same. */
function SelectorsForm({ token, close }: { token: Token; close: (saved?: Token) => void }) {
  const [typed, setTyped] = useState(token.selectors ?? ['']);
  const change = useAction(async (selectors: string[]) => {
    close(await data<Token>(pathOf(token), {}, { method: 'PATCH', json: { selectors: selectors.length > 0 ? selectors : null } }));
  }, changes);
  const save = () => {
    const selectors = nonEmpty(typed);
    const liftsRestriction = token.selectors && selectors.length === 0;
    if (liftsRestriction && !confirm(`Give token ${token.name} access to all series?`)) return;
    change.run(selectors);
  };
  return (
    <form className="delete-form" aria-label="Edit selectors" onSubmit={(e) => (e.preventDefault(), save())}>
      <p>Selectors of token <b>{token.name}</b>. Its secret does not change.</p>
      <SelectorFields typed={typed} setTyped={setTyped} />
      <button type="submit" disabled={change.pending}>Save selectors</button>
      <button type="button" onClick={() => close()}>Cancel</button>
      {change.error && <Failure error={change.error} />}
    </form>
  );
}

/** TokenForm makes a token and shows it, once. */
function TokenForm() {
  const [name, setName] = useState('');
  const session = useSession();
  const [tenant, setTenant] = useState(identity.tenant ?? session.tenants?.[0] ?? '');
  const [granted, setGranted] = useState<string[]>(['read']);
  const [typed, setTyped] = useState(['']);
  const selectors = nonEmpty(typed);
  const [made, setMade] = useState<Token>();
  const create = useAction(async (json: object) => {
    setMade(undefined);
    setMade(await data<Token>(tokensPath, {}, { method: 'POST', json }));
    setName('');
  }, changes);
  const make = () => create.run({ name, tenants: [tenant], rights: granted, selectors: selectors.length > 0 ? selectors : undefined });
  const toggle = (right: string) => setGranted(granted.includes(right) ? granted.filter((r) => r !== right) : [...granted, right]);
  return (
    <form className="delete-form" aria-label="Create a token" onSubmit={(e) => (e.preventDefault(), make())}>
      <label className="field"><span>Name</span><input value={name} required placeholder="grafana" spellCheck={false} onChange={(e) => setName(e.target.value)} /></label>
      <label className="field"><span>Tenant</span><input value={tenant} required spellCheck={false} onChange={(e) => setTenant(e.target.value)} /></label>
      <SelectorFields typed={typed} setTyped={setTyped} />
      <div className="actions" role="group" aria-label="Permissions">
        {rights.map(([right, text]) => <label key={right} className="check"><input type="checkbox" checked={granted.includes(right)} onChange={() => toggle(right)} />{text}</label>)}
      </div>
      <button type="submit" disabled={create.pending || granted.length === 0}>Create token</button>
      {!granted.includes('read') && <p className="quiet">A token needs the Read permission to sign in to the web UI.</p>}
      {create.error && <Failure error={create.error} />}
      {made?.token && <p className="note" role="status">Token {made.name} created. Copy it now, because it will not be shown again: <code>{made.token}</code></p>}
      {made?.expires && <p className="note" role="status">It expires at {timeOf(made.expires)}, because it cannot outlive the token that you signed in with.</p>}
    </form>
  );
}
