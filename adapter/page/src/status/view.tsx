import type { ReactNode } from 'react';
import { identity } from '../api/identity';
import { go } from '../location';
import { Choice } from '../parts/choice';
import { Senders } from '../parts/senders';
import { Cardinality } from './cardinality';
import { Compaction } from './compaction';
import { Configuration } from './configuration';
import { Deletes } from './deletes';
import { Overview } from './overview';
import { Queries } from './queries';
import { Tenants } from './tenants';

const sections = {
  node: ['Node', () => <Overview />],
  queries: ['Queries', () => <Queries />],
  cardinality: ['Cardinality', () => <Cardinality />],
  compaction: ['Compaction', () => <Compaction />],
  deletes: ['Deletes', () => <Deletes />],
  tenants: ['Tenants', () => <Tenants />],
  senders: ['Clients', () => <Senders />],
  configuration: ['Configuration', () => <Configuration />],
} as const satisfies Record<string, readonly [string, () => ReactNode]>;

type Section = keyof typeof sections;

/** The status view: what the node does and holds, a section at a time. */
export default function StatusView({ params }: { params: URLSearchParams }) {
  const asked = params.get('show') ?? '';
  const section = (asked in sections ? asked : 'node') as Section;
  const { token, tenant } = identity();
  const several = token !== undefined || tenant !== undefined;
  const options = (Object.keys(sections) as Section[]).filter((s) => several || s !== 'tenants').map((s) => [s, sections[s][0]] as const);
  return (
    <main className="view">
      <div className="toolbar">
        <h1>Status</h1>
        <Choice label="Section" options={options} value={section} onChange={(s) => go('status', new URLSearchParams({ show: s }))} />
      </div>
      {sections[section][1]()}
    </main>
  );
}
