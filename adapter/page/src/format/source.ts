/** Source is where a query came from. */
export interface Source {
  client?: string;
  user_agent?: string;
  user?: string;
  token?: string;
  dashboard?: string;
  panel?: string;
  rule_group?: string;
}

/** describeSource lists what is known of a source, the most specific part first. */
export function describeSource(s: Source): string {
  const parts = [
    s.rule_group && `Rule group ${s.rule_group}`,
    s.dashboard && `Dashboard ${s.dashboard}${s.panel ? `, panel ${s.panel}` : ''}`,
    s.user,
    s.token && `Token ${s.token}`,
    s.client,
    s.user_agent,
  ];
  return parts.filter(Boolean).join(' · ') || 'Unknown';
}
