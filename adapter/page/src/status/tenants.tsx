import { useState } from 'react';
import { data, send } from '../api/client';
import { changeIdentity, identity } from '../api/identity';
import { useSession } from '../api/session';
import { useAnswer } from '../api/use';
import { short, whole } from '../format/number';
import { go } from '../location';
import { Choice } from '../parts/choice';
import { type Column, DataGrid } from '../parts/grid';
import { Empty, Failure, Notes } from '../parts/state';
import { Time } from '../parts/time';
import type { Used } from './usage';

interface Tenant {
  name: string;
  created?: number;
  settings: Settings;
  tokens: number;
  receipt?: string;
}

type Settings = Record<string, unknown>;

/** Changes counts what was changed here: tenants and tokens are then asked for again. */
interface Changes {
  changes: number;
  changed: () => void;
}

/** Tenants shows those that the token may see, what they use, and their tokens. */
export function Tenants() {
  const [changes, setChanges] = useState(0);
  const changed = () => setChanges((n) => n + 1);
  const { selectors } = useSession();
  return (
    <>
      {!selectors && <Usage changes={changes} changed={changed} />}
      <Tokens changes={changes} changed={changed} />
    </>
  );
}

type Row = Tenant & { used?: Used };

/** sum adds up the days of each tenant. Series and bytes are those of the last one. */
function sum(days: Used[]): Map<string, Used> {
  const all = new Map<string, Used>();
  for (const d of days) {
    const before = all.get(d.tenant);
    all.set(d.tenant, before ? { ...d, samples: before.samples + d.samples, queries: before.queries + d.queries, cpu_seconds: before.cpu_seconds + d.cpu_seconds } : d);
  }
  return all;
}

/** Usage lists tenants with what they have used. A click asks for another one. */
function Usage({ changes, changed }: Changes) {
  const { operator } = useSession();
  const view = (tenant: string) => {
    go('explore');
    changeIdentity({ ...identity, tenant });
  };
  const asked = useAnswer((signal) => data<Tenant[]>('api/v1/admin/tenants', {}, { signal }), [changes], 10_000);
  const used = useAnswer(async (signal) => sum(await data<Used[]>('api/v1/tenants/usage', {}, { signal })), [], 60_000);
  const rows = asked.data?.map((t): Row => ({ ...t, used: used.data?.get(t.name) }));
  return (
    <section className="panel">
      <h2>Tenants and usage (last 30 days)</h2>
      {operator && asked.data && <TenantForm tenants={asked.data} changed={changed} />}
      {asked.error && <Failure error={asked.error} />}
      {used.error && <Failure error={used.error} />}
      {rows && <DataGrid label="Tenants" columns={columns} rows={rows} onRow={(t) => view(t.name)} />}
    </section>
  );
}

const isSection = (value: unknown): value is Settings => typeof value === 'object' && value !== null && !Array.isArray(value);

const example = '{"retention": "90d"}';

function parseSettings(text: string): Settings {
  let why = '';
  try {
    const settings: unknown = JSON.parse(text.trim() || '{}');
    if (isSection(settings)) return settings;
  } catch (e) {
    why = `: ${(e as Error).message}`;
  }
  throw new Error(`Settings must be a JSON object such as ${example}${why}`);
}

/** mergePatch is the JSON merge patch that makes after of before: what is gone is null in it. */
function mergePatch(before: Settings, after: Settings): Settings {
  const patch = { ...after };
  for (const [key, old] of Object.entries(before)) {
    const now = after[key];
    patch[key] = isSection(old) && isSection(now) ? mergePatch(old, now) : (now ?? null);
  }
  return patch;
}

/** TenantForm creates the tenant that it names or, if there is one, changes or deletes it. */
function TenantForm({ tenants, changed }: { tenants: Tenant[]; changed: () => void }) {
  const [name, setName] = useState('');
  // What was typed, and the settings that it began with: keys that others add meanwhile stay.
  const [draft, setDraft] = useState<{ text: string; from?: Tenant }>();
  const [busy, setBusy] = useState(false);
  const [outcome, setOutcome] = useState<string | Error>();
  const known = tenants.find((t) => t.name === name.trim());
  const edited = draft && draft.from?.name === known?.name ? draft : { text: known ? JSON.stringify(known.settings) : '', from: known };
  const path = `api/v1/admin/tenants/${encodeURIComponent(name.trim())}`;
  const attempt = async (act: () => Promise<string>) => {
    setBusy(true);
    setOutcome(undefined);
    try {
      setOutcome(await act());
      setName('');
      setDraft(undefined);
      changed();
    } catch (e) {
      setOutcome(e as Error);
    }
    setBusy(false);
  };
  const save = () => attempt(async () => {
    const settings = parseSettings(edited.text);
    if (edited.from) await send(path, {}, { method: 'PATCH', json: { settings: mergePatch(edited.from.settings, settings) } });
    else await send('api/v1/admin/tenants', {}, { method: 'POST', json: { name: name.trim(), settings } });
    return `Tenant ${name} saved. The settings take effect on all nodes within 10 seconds.`;
  });
  const remove = () => {
    if (!confirm(`Delete tenant ${name} and all of its samples and tokens? This cannot be undone.`)) return;
    void attempt(async () => {
      const { receipt } = await data<Tenant>(path, {}, { method: 'DELETE' });
      return `Tenant ${name} deleted.${receipt ? ` Delete request ID: ${receipt}` : ''}`;
    });
  };
  return (
    <>
      <form className="delete-form" aria-label="Create or edit a tenant" onSubmit={(e) => (e.preventDefault(), void save())}>
        <label className="field"><span>Tenant</span><input value={name} required list="tenants" placeholder="New or existing" spellCheck={false} onChange={(e) => setName(e.target.value)} /></label>
        <datalist id="tenants">{tenants.map((t) => <option key={t.name} value={t.name} />)}</datalist>
        <label className="field wide"><span>Settings</span><input value={edited.text} placeholder={example} spellCheck={false} onChange={(e) => setDraft({ ...edited, text: e.target.value })} /></label>
        <button type="submit" disabled={busy}>{known ? 'Save' : 'Create'}</button>
        {known && <button type="button" className="danger" disabled={busy} onClick={remove}>Delete</button>}
      </form>
      {outcome instanceof Error ? <Failure error={outcome} /> : outcome && <p className="note" role="status">{outcome}</p>}
    </>
  );
}

const figure = (name: string, of: (u: Used) => number, cell: (n: number) => string, title?: string): Column<Row> => ({
  name, title, number: true, key: (t) => (t.used ? of(t.used) : null), cell: (t) => (t.used ? cell(of(t.used)) : '–'),
});

const columns: Column<Row>[] = [
  { name: 'Tenant', key: (t) => t.name, cell: (t) => t.name },
  figure('Samples', (u) => u.samples, whole),
  figure('Active series', (u) => u.active_series, whole, 'Series with samples on the most recent day'),
  figure('Storage size', (u) => u.stored_bytes, (n) => short(n, 'bytes'), 'Current size of all files'),
  figure('Queries', (u) => u.queries, whole),
  figure('Query CPU time', (u) => u.cpu_seconds, (n) => short(n, 'seconds')),
  { name: 'Tokens', number: true, key: (t) => t.tokens, cell: (t) => whole(t.tokens) },
  { name: 'Created', key: (t) => t.created ?? 0, cell: (t) => (t.created ? <Time at={new Date(t.created * 1000).toISOString()} /> : '–') },
  { name: 'Settings', cell: (t) => <code>{JSON.stringify(t.settings)}</code> },
];

interface Token {
  /** Set in the response to a change that may not have reached all nodes. */
  warning?: string;
  id: string;
  name: string;
  tenants?: string[];
  operator?: boolean;
  rights: string[];
  selectors?: string[];
  expires?: number;
  token?: string;
}

const rights = [['read', 'Read'], ['write', 'Write'], ['delete', 'Delete'], ['rules', 'Rules'], ['admin', 'Admin']] as const;

/** Tokens lists those that may be revoked here, makes new ones, and edits their selectors. */
function Tokens({ changes, changed }: Changes) {
  const [error, setError] = useState<Error>();
  const [warning, setWarning] = useState<string>();
  const [editing, setEditing] = useState<Token>();
  const asked = useAnswer((signal) => data<Token[]>('api/v1/admin/tokens', {}, { signal }), [changes]);
  const attempt = async (act: () => Promise<Token | void>) => {
    setError(undefined);
    try {
      setWarning((await act())?.warning);
      changed();
    } catch (e) {
      setError(e as Error);
    }
  };
  const revoke = (t: Token) => {
    if (confirm(`Revoke token ${t.name}? Clients that use it will lose access.`)) void attempt(() => data<Token>(`api/v1/admin/tokens/${encodeURIComponent(t.id)}`, {}, { method: 'DELETE' }));
  };
  const all: Column<Token>[] = [
    { name: 'Name', key: (t) => t.name, cell: (t) => t.name },
    { name: 'Tenants', key: (t) => (t.tenants ?? []).join(), cell: (t) => (t.operator ? 'All (operator token)' : t.tenants?.join(', ')) },
    { name: 'Permissions', cell: (t) => t.rights.join(', ') },
    { name: 'Series', cell: (t) => (t.selectors ? <code>{t.selectors.join(' or ')}</code> : 'All') },
    { name: 'Expires', key: (t) => t.expires ?? Infinity, cell: (t) => (t.expires ? <Time at={new Date(t.expires * 1000).toISOString()} /> : 'Never') },
    { name: '', cell: (t) => t.id.startsWith('declared:') ? 'Declared in the configuration' : <><button type="button" onClick={() => setEditing(t)}>Edit selectors</button> <button type="button" onClick={() => revoke(t)}>Revoke</button></> },
  ];
  return (
    <section className="panel">
      <h2>Tokens</h2>
      {editing ? <SelectorsForm key={editing.id} token={editing} attempt={attempt} close={() => setEditing(undefined)} /> : <TokenForm attempt={attempt} />}
      {(error ?? asked.error) && <Failure error={(error ?? asked.error)!} />}
      <Notes texts={warning ? [`Warning: ${warning}.`] : []} />
      {asked.data?.length === 0 && <Empty>No tokens.</Empty>}
      {asked.data && asked.data.length > 0 && <DataGrid label="Tokens" columns={all} rows={asked.data} height={320} />}
    </section>
  );
}

/** Attempt runs a change, and shows its error or reloads the list. */
type Attempt = (act: () => Promise<Token | void>) => Promise<void>;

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
function SelectorsForm({ token, attempt, close }: { token: Token; attempt: Attempt; close: () => void }) {
  const [typed, setTyped] = useState(token.selectors ?? ['']);
  const save = () => {
    const selectors = nonEmpty(typed);
    const liftsRestriction = token.selectors && selectors.length === 0;
    if (liftsRestriction && !confirm(`Give token ${token.name} access to all series?`)) return;
    void attempt(async () => {
      const saved = await data<Token>(`api/v1/admin/tokens/${encodeURIComponent(token.id)}`, {}, { method: 'PATCH', json: { selectors: selectors.length > 0 ? selectors : null } });
      close();
      return saved;
    });
  };
  return (
    <form className="delete-form" aria-label="Edit selectors" onSubmit={(e) => (e.preventDefault(), save())}>
      <p>Selectors of token <b>{token.name}</b>. Its secret does not change.</p>
      <SelectorFields typed={typed} setTyped={setTyped} />
      <button type="submit">Save selectors</button>
      <button type="button" onClick={close}>Cancel</button>
    </form>
  );
}

/** TokenForm makes a token and shows it, once. */
function TokenForm({ attempt }: { attempt: Attempt }) {
  const [name, setName] = useState('');
  const session = useSession();
  const [tenant, setTenant] = useState(identity.tenant ?? session.tenants?.[0] ?? '');
  const [right, setRight] = useState<(typeof rights)[number][0]>('read');
  const [typed, setTyped] = useState(['']);
  const selectors = nonEmpty(typed);
  const [made, setMade] = useState<Token>();
  const make = () => attempt(async () => {
    setMade(undefined);
    setMade(await data<Token>('api/v1/admin/tokens', {}, { method: 'POST', json: { name, tenants: [tenant], rights: [right], selectors: selectors.length > 0 ? selectors : undefined } }));
    setName('');
  });
  return (
    <form className="delete-form" onSubmit={(e) => (e.preventDefault(), void make())}>
      <label className="field"><span>Name</span><input value={name} required placeholder="grafana" spellCheck={false} onChange={(e) => setName(e.target.value)} /></label>
      <label className="field"><span>Tenant</span><input value={tenant} required spellCheck={false} onChange={(e) => setTenant(e.target.value)} /></label>
      <SelectorFields typed={typed} setTyped={setTyped} />
      <Choice label="Permission" options={rights} value={right} onChange={setRight} />
      <button type="submit">Create token</button>
      {made?.token && <p className="note" role="status">Token {made.name} created. Copy it now, because it will not be shown again: <code>{made.token}</code></p>}
      {made?.expires && <p className="note" role="status">It expires at <Time at={new Date(made.expires * 1000).toISOString()} />, because it cannot outlive the token that you signed in with.</p>}
    </form>
  );
}
