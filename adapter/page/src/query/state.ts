import { duration, parseDuration } from '../format/time';
import { type TimeWindow, parseRefresh } from '../timewindow';

export const tabs = ['graph', 'table', 'json', 'plan'] as const;
export type Tab = (typeof tabs)[number];

/** Panel is one expression and how it is shown. */
export interface Panel {
  expr: string;
  tab: Tab;
  stack: boolean;
  log: boolean;
  exemplars: boolean;
  /** The names of the series that are shown alone. */
  only: string[];
}

export interface QueryState {
  time: TimeWindow;
  panels: Panel[];
  /** All queries share one graph. */
  combined?: boolean;
}

/** Query is an expression in a graph. Its name is empty if it has the graph to itself. */
export interface Query {
  name: string;
  expr: string;
}

export const newPanel = (expr = ''): Panel => ({ expr, tab: 'graph', stack: false, log: false, exemplars: false, only: [] });

/**
 * decode reads an address. Its parameters are those of Prometheus' page, of version
 * 2 and 3, so links of alerts and people's bookmarks work.
 */
export function decode(params: URLSearchParams): QueryState {
  const panels: Panel[] = [];
  for (let i = 0; params.has(`g${i}.expr`); i++) panels.push(decodePanel((name) => params.get(`g${i}.${name}`), params.getAll(`g${i}.only`)));
  const get = (name: string) => params.get(`g0.${name}`) ?? '';
  const end = Date.parse(`${(get('end_input') || get('moment_input')).replace(' ', 'T')}Z`.replace(/ZZ$/, 'Z'));
  return {
    time: {
      range: parseDuration(get('range_input')) ?? 3600,
      end: Number.isNaN(end) ? undefined : end / 1000,
      step: parseDuration(get('res_type') === 'auto' ? '' : get('res_step') || get('step_input')),
      refresh: parseRefresh(params.get('refresh')),
    },
    combined: params.get('combine') === '1',
    panels: panels.length > 0 ? panels : [newPanel()],
  };
}

function decodePanel(get: (name: string) => string | null, only: string[]): Panel {
  const tab = get('tab') ?? 'graph';
  return {
    expr: get('expr') ?? '',
    // Version 2 of Prometheus had numbers: 0 was the graph.
    tab: tab === 'table' || tab === '1' ? 'table' : tab === 'explain' || tab === 'plan' ? 'plan' : tab === 'json' ? 'json' : 'graph',
    stack: get('display_mode') === 'stacked' || get('stacked') === '1',
    log: get('axis') === 'log',
    exemplars: get('show_exemplars') === '1',
    only,
  };
}

export function encode({ time, panels, combined }: QueryState): URLSearchParams {
  const params = new URLSearchParams();
  panels.forEach((p, i) => {
    const set = (name: string, value: string) => params.set(`g${i}.${name}`, value);
    set('expr', p.expr);
    set('tab', p.tab);
    set('range_input', duration(time.range));
    if (time.end !== undefined) set('end_input', new Date(time.end * 1000).toISOString().slice(0, 19).replace('T', ' '));
    if (time.step !== undefined) {
      set('res_type', 'fixed');
      set('res_step', String(time.step));
    }
    if (p.stack) set('display_mode', 'stacked');
    if (p.log) set('axis', 'log');
    if (p.exemplars) set('show_exemplars', '1');
    for (const name of p.only) params.append(`g${i}.only`, name);
  });
  if (combined) params.set('combine', '1');
  if (time.refresh) params.set('refresh', duration(time.refresh));
  return params;
}
