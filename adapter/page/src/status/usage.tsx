import { tenantHeader, useSession } from '../api/session';
import { get, useRead } from '../api/read';
import { short, whole } from '../format/number';
import { type Column, DataGrid } from '../parts/grid';
import { Empty, Failure, Loading } from '../parts/state';

/** Used is a row of /api/v1/tenants/usage: one tenant, or one of its metrics, on one day. */
export interface Used {
  day: string;
  tenant: string;
  metric?: string;
  samples: number;
  refused_samples: number;
  active_series: number;
  stored_bytes: number;
  queries: number;
  cpu_seconds: number;
}

/** useUsage loads the usage of the current tenant. Without the header, an operator would get that of all tenants. */
export function useUsage(params: Record<string, string> = {}) {
  const session = useSession();
  return useRead(get<Used[]>('api/v1/tenants/usage', params, tenantHeader(session, session.tenant)), { refresh: 60_000 });
}

export const figure = (name: string, of: (u: Used) => number, text = whole): Column<Used> => ({ name, number: true, key: of, cell: (u) => text(of(u)) });

const columns: Column<Used>[] = [
  { name: 'Day (UTC)', key: (u) => u.day, cell: (u) => u.day },
  { name: 'Tenant', key: (u) => u.tenant, cell: (u) => u.tenant },
  figure('Samples', (u) => u.samples),
  figure('Rejected samples', (u) => u.refused_samples),
  figure('Active series', (u) => u.active_series),
  figure('Storage size', (u) => u.stored_bytes, (n) => short(n, 'bytes')),
  figure('Queries', (u) => u.queries),
  figure('Query CPU time', (u) => u.cpu_seconds, (n) => short(n, 'seconds')),
];

/** Usage shows what the current tenant has written, stored and queried. */
export function Usage() {
  const { data: days, error } = useUsage();
  return (
    <section className="panel">
      <h2>Daily usage (last 30 days)</h2>
      {error && <Failure error={error} />}
      {!error && !days && <Loading />}
      {days?.length === 0 && <Empty>No usage has been recorded yet.</Empty>}
      {days && days.length > 0 && <DataGrid label="Daily usage" columns={columns} rows={days.toSorted((a, b) => b.day.localeCompare(a.day))} />}
      <p className="quiet">Active series are counted every few minutes. Storage size excludes samples that have not been flushed.</p>
    </section>
  );
}
