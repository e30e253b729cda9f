/** Source is where a query came from. */
export interface Source {
  client?: string;
  user_agent?: string;
  user?: string;
  token?: string;
  dashboard?: string;
  panel?: string;
  rule_group?: string;
  grafana_rule?: string;
  forwarded_for?: string;
}

/** describeForwarded marks X-Forwarded-For as a claim, because any client can set it. */
export const describeForwarded = (addresses?: string) => addresses && `forwarded for (unverified): ${addresses}`;

/** describeSource lists what is known of a source, the most specific part first. */
export function describeSource(s: Source): string {
  const parts = [
    s.rule_group && `Rule group ${s.rule_group}`,
    s.grafana_rule && `Grafana rule ${s.grafana_rule}`,
    s.dashboard && `Dashboard ${s.dashboard}${s.panel ? `, panel ${s.panel}` : ''}`,
    s.user,
    s.token && `Token ${s.token}`,
    s.client,
    s.user_agent,
    describeForwarded(s.forwarded_for),
  ];
  return parts.filter(Boolean).join(' · ') || 'Unknown';
}
