import { useState } from 'react';
import { get, useRead } from '../api/read';
import { hasSeveralTenants, openIn, useSession } from '../api/session';
import { count, digitsFor, short } from '../format/number';
import { seriesName } from '../format/promql';
import { ago, duration } from '../format/time';
import { address, go } from '../location';
import { Choice } from '../parts/choice';
import { RuleFileError } from '../parts/rulefiles';
import { Empty, Failure, Loading } from '../parts/state';
import { Time } from '../parts/time';
import { encode, newPanel } from '../query/state';

type Labels = Record<string, string>;

interface Alert {
  labels: Labels;
  annotations: Labels;
  state: string;
  activeAt: string;
  value: string;
}

interface Rule {
  type: 'alerting' | 'recording';
  name: string;
  query: string;
  state?: string;
  duration?: number;
  labels?: Labels;
  alerts?: Alert[];
  health: string;
  lastError?: string;
  warnings?: string[];
  lastEvaluation: string;
  evaluationTime: number;
}

interface Group {
  /** Set with multi-tenancy. */
  tenant?: string;
  name: string;
  file: string;
  interval: number;
  rules: Rule[];
}

const filters = [['alerting', 'Alerting rules'], ['firing', 'Firing'], ['pending', 'Pending'], ['failing', 'Failing'], ['recording', 'Recording rules']] as const;
type Filter = (typeof filters)[number][0];

/** The number of rules that are rendered. The search finds the others. */
const maxRules = 200;

/** The number of alerts that a rule shows until the user asks for more. */
const firstAlerts = 10;

/** Alerts lists the tenant's rules with their state, the most urgent first. */
export default function Alerts({ params }: { params: URLSearchParams }) {
  const filter = filters.find(([name]) => name === params.get('show'))?.[0] ?? 'alerting';
  const session = useSession();
  const noRules = session.ruleFiles ? 'No rules are loaded.' : 'There are no rules. Add them with rule_files or the rules API.';
  const [search, setSearch] = useState('');
  const asked = useRead(get<{ groups: Group[] }>('api/v1/rules'), { refresh: 10_000 });
  const all = asked.data?.groups.flatMap((group) => group.rules.map((rule, index) => ({ group, rule, key: JSON.stringify([group.tenant, group.file, group.name, index]) })));
  const shown = all?.filter(({ group, rule }) => matches(rule, filter) && searchText(group, rule).includes(search.toLowerCase())).sort((a, b) => urgency(b.rule) - urgency(a.rule));
  const rendered = shown?.slice(0, maxRules) ?? [];
  const quiet = rendered.filter(({ rule }) => !needsAttention(rule));
  const total = (name: Filter) => all?.filter(({ rule }) => matches(rule, name)).length ?? 0;
  const options = filters.map(([name, text]) => [name, all ? `${text} (${total(name)})` : text] as const);
  return (
    <main className="view alerts">
      <div className="toolbar">
        <h1>Alerts</h1>
        <Choice label="Show" options={options} value={filter} onChange={(show) => go('alerts', new URLSearchParams({ show }))} />
        <input type="search" aria-label="Search rules" placeholder="Search names and labels" value={search} onChange={(e) => setSearch(e.target.value)} />
      </div>
      <RuleFileError />
      {asked.error && <Failure error={asked.error} />}
      {filter !== 'failing' && total('failing') > 0 && (
        <p className="note bad">
          <a href={address('alerts', new URLSearchParams({ show: 'failing' }))}>{count(total('failing'), 'rule')} failed in the last evaluation.</a>
        </p>
      )}
      {!shown && !asked.error && <Loading />}
      {shown?.length === 0 && <Empty>{all?.length ? 'No rules match.' : noRules}</Empty>}
      {rendered.filter(({ rule }) => needsAttention(rule)).map(({ key, group, rule }) => <RuleCard key={key} group={group} rule={rule} search={search} />)}
      {quiet.length > 0 && (
        <section className="panel">
          <h2>{count(quiet.length, filter === 'recording' ? 'recording rule' : 'inactive rule')}</h2>
          <div className="quiet-rules">
            {quiet.map(({ key, group, rule }) => (
              <details key={key}>
                <summary>{rule.name} <span className="statistics">{group.name}{hasSeveralTenants(session) && ` · tenant ${group.tenant}`}</span></summary>
                <RuleCard group={group} rule={rule} search={search} />
              </details>
            ))}
          </div>
        </section>
      )}
      {shown && shown.length > maxRules && <Empty>Search to see the other {count(shown.length - maxRules, 'rule')}.</Empty>}
    </main>
  );
}

const matches = (rule: Rule, filter: Filter) => rule.type === filter || rule.state === filter || (filter === 'failing' && rule.health === 'err');

const urgency = (rule: Rule) => (rule.health === 'err' ? 3 : ['pending', 'firing'].indexOf(rule.state ?? '') + 1);

const needsAttention = (rule: Rule) => urgency(rule) > 0 || !!rule.warnings?.length;

const searchText = (group: Group, rule: Rule) =>
  [group.tenant, group.file, group.name, rule.name, ...[rule.labels ?? {}, ...(rule.alerts ?? []).map((a) => a.labels)].map(seriesName)].join('\n').toLowerCase();

function RuleCard({ group, rule, search }: { group: Group; rule: Rule; search: string }) {
  const evaluated = Date.parse(rule.lastEvaluation) / 1000;
  const state = rule.health === 'err' ? 'failing' : rule.state;
  const session = useSession();
  const tenant = hasSeveralTenants(session) ? group.tenant : undefined;
  const title = tenant ? `${rule.name} (tenant ${tenant})` : rule.name;
  const graph = encode({ time: { range: 3600 }, panels: [newPanel(rule.query)] });
  const expression = <code>{rule.query}</code>;
  return (
    <section className="panel" aria-label={title}>
      <div className="toolbar">
        <h2>{title}</h2>
        {state && <span className={`alert-state ${state}`}>{state}</span>}
        {!!rule.alerts?.length && <span className="statistics">{count(rule.alerts.length, 'alert')}</span>}
      </div>
      {tenant
        ? <button type="button" className="link" title={`Switch to tenant ${tenant} and open in a graph`} onClick={() => openIn(session, tenant, 'query', graph)}>{expression}</button>
        : <a href={address('query', graph)} title="Open in a graph">{expression}</a>}
      <dl className="facts-list">
        <Fact name="Group" value={`${group.name} (${group.file})`} />
        <Fact name="Interval" value={duration(group.interval)} />
        {!!rule.duration && <Fact name="For" value={duration(rule.duration)} />}
        {Object.keys(rule.labels ?? {}).length > 0 && <Fact name="Labels" value={seriesName(rule.labels ?? {})} />}
        <Fact name="Last evaluation" value={evaluated > 0 ? `${ago(evaluated)}, took ${short(rule.evaluationTime, 'seconds', 2)}` : 'Not evaluated yet'} />
      </dl>
      {rule.lastError && <p className="note bad">{rule.lastError}</p>}
      {rule.warnings?.map((warning) => <p key={warning} className="note warn">{warning}</p>)}
      {!!rule.alerts?.length && <AlertList rule={rule} alerts={rule.alerts} search={search} />}
    </section>
  );
}

const Fact = ({ name, value }: { name: string; value: string }) => (
  <div>
    <dt>{name}</dt>
    <dd>{value}</dd>
  </div>
);

/** AlertList shows a rule's active alerts: first those that match the search, and within each part the firing ones first. */
function AlertList({ rule, alerts, search }: { rule: Rule; alerts: Alert[]; search: string }) {
  const [limit, setLimit] = useState(firstAlerts);
  const named = alerts.map((alert) => ({ alert, name: seriesName(alert.labels) }));
  const found = (name: string) => Number(name.toLowerCase().includes(search.toLowerCase()));
  named.sort((a, b) => found(b.name) - found(a.name) || a.alert.state.localeCompare(b.alert.state) || a.name.localeCompare(b.name));
  return (
    <>
      <ul className="alert-list" aria-label={`Alerts of ${rule.name}`}>
        {named.slice(0, limit).map(({ alert, name }) => <AlertItem key={name} rule={rule} alert={alert} />)}
      </ul>
      {alerts.length > limit && (
        <button type="button" onClick={() => setLimit(limit * 10)}>
          Show more ({count(alerts.length - limit, 'alert')} hidden)
        </button>
      )}
    </>
  );
}

const isWebAddress = (text: string) => /^https?:\/\/\S+$/.test(text.trim());

function AlertItem({ rule, alert }: { rule: Rule; alert: Alert }) {
  const value = Number(alert.value.replace('Inf', 'Infinity'));
  // The card already shows the name and the rule's labels. A templated label differs from the rule's, so it stays.
  const own = Object.entries(alert.labels).filter(([name, value]) => name !== 'alertname' && rule.labels?.[name] !== value);
  return (
    <li>
      <div className="alert-head">
        <span className={`alert-state ${alert.state}`}>{alert.state}</span>
        {own.length > 0 && <code>{seriesName(Object.fromEntries(own))}</code>}
        <span className="statistics">
          Value {short(value, '', digitsFor(value, []))} · active since <Time at={alert.activeAt} />
        </span>
      </div>
      {Object.entries(alert.annotations).map(([name, text]) => (
        <p key={name}>
          <span className="statistics">{name}:</span> {isWebAddress(text) ? <a href={text.trim()} target="_blank" rel="noreferrer">{text}</a> : text}
        </p>
      ))}
    </li>
  );
}
