import { data } from '../api/client';
import type { Labels } from '../api/prometheus';
import { reader } from '../api/read';
import { type Session, tenantHeader } from '../api/session';

/** Self-monitoring metrics are stored in the default tenant, whichever tenant an operator has selected. */
export const defaultTenant = (s: Session) => tenantHeader(s, 'default');

/** sumOfShards adds up a herringbone_shard_* metric, and counts the replicas of a shard once. */
export const sumOfShards = (selector: string) => `sum(max by (replica_group) (${selector}))`;

/** buildInfo describes this binary. The endpoint requires a tenant, and puts the version of the Prometheus API before ours. */
export const buildInfo = reader('api/v1/status/buildinfo', async (_: void, via): Promise<Record<string, string>> => {
  const build = await data<Record<string, string>>('api/v1/status/buildinfo', {}, via);
  const [prometheusAPI = '', version = ''] = (build.version ?? '').split('+herringbone.');
  return { ...build, version, prometheusAPI };
});

interface Family {
  name: string;
  metric?: { label?: { name: string; value: string }[]; counter?: { value?: number }; gauge?: { value?: number } }[];
}

export interface SelfMetric {
  name: string;
  labels: Labels;
  value: number;
}

/** selfMetrics returns the current values of the node's counters and gauges, even if self-monitoring is disabled. */
export const selfMetrics = reader('api/v1/status/self_metrics', async (pattern: string, via): Promise<SelfMetric[]> => {
  const families = await data<Family[]>('api/v1/status/self_metrics', { metric_name_pattern: pattern }, via);
  return families.flatMap(({ name, metric = [] }) =>
    metric.map((m) => ({ name, labels: Object.fromEntries((m.label ?? []).map((l) => [l.name, l.value])), value: Number((m.counter ?? m.gauge)?.value ?? 0) })),
  );
});
