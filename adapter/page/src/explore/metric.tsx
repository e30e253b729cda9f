import { useMemo, useState } from 'react';
import { data } from '../api/client';
import { type Labels, type Sample, queryInstant } from '../api/prometheus';
import { useAnswer } from '../api/use';
import { count } from '../format/number';
import { selector } from '../format/promql';
import { ago, duration, parseDuration } from '../format/time';
import { address, go } from '../location';
import { Failure, Loading } from '../parts/state';
import { TimePicker } from '../parts/timepicker';
import { encode, newPanel } from '../query/state';
import { type TimeWindow, autoStep, parseRefresh, refreshMillis } from '../timewindow';
import { LabelTable, valuesOf } from './labels';
import { LatestData } from './latest';
import { TypeBadge } from './list';
import type { Metric } from './metrics';
import { SuggestedPlot } from './plot';
import { areFew, bestSplit, eachSeries, splits, together } from './split';
import { measure, suggest } from './suggest';

/** So many series are looked at for labels and values. */
const mostSeries = 10_000;

/** MetricView is all about one metric: what it is, a plot that suits it, its labels. */
export function MetricView({ metric: listed, params }: { metric: Metric; params: URLSearchParams }) {
  const time: TimeWindow = { range: parseDuration(params.get('range') ?? '') ?? 3600, end: Number(params.get('end')) || undefined, refresh: parseRefresh(params.get('refresh')) };
  const filters = useMemo(() => parseLabels(params.get('labels')), [params]);
  const [runs, setRuns] = useState(0);
  const wanted = params.get('by') ?? undefined;
  const show = (t: TimeWindow, labels: Labels, by = wanted) => {
    const next = new URLSearchParams({ metric: listed.name, range: String(t.range) });
    if (t.end) next.set('end', String(t.end));
    if (t.refresh) next.set('refresh', duration(t.refresh));
    if (Object.keys(labels).length > 0) next.set('labels', JSON.stringify(labels));
    if (by !== undefined) next.set('by', by);
    go('explore', next);
  };
  // Looking at a metric must not remove it from the list of unused metrics.
  const browsed = useMemo(() => ({ ...filters, __ignore_usage__: '' }), [filters]);
  const from = selector(listed.name, browsed);
  const series = useAnswer((signal) => inspect(listed, browsed, time, signal), [from, time.range, time.end, runs]);
  const found = series.data;
  const metric = found?.metric ?? listed;
  const choices = found && metric.type !== 'histogram' ? splits(found.values, found.count) : [];
  const split = wanted !== undefined && choices.includes(wanted) ? wanted : found?.split;
  const [gaugeSelector, setGaugeSelector] = useState<string>();
  const isGaugeHistogram = gaugeSelector === from;
  const [suggestion, plotted] = useMemo(
    () => (split === undefined ? [] : [filters, browsed].map((labels) => suggest(metric, { labels, split, step: autoStep(time.range), isGaugeHistogram }))),
    [metric, filters, browsed, split, time.range, isGaugeHistogram],
  );

  return (
    <article className="metric">
      <header>
        <a className="back" href={address('explore')} onClick={(e) => (e.preventDefault(), go('explore'))}>All metrics</a>
        <h1>{metric.name}</h1>
        <p className="help">{metric.help || 'No description'}</p>
        <p className="facts">
          <span><TypeBadge type={metric.type} /> {metric.type}</span>
          {metric.unit && <span>Unit: {metric.unit}</span>}
          {found && <span>{found.count >= mostSeries ? 'At least ' : ''}{count(found.count, 'series', 'series')}</span>}
          <LastSample from={from} time={time} runs={runs} />
        </p>
      </header>
      <div className="toolbar">
        <div className="split">
          <h2>{suggestion?.about ?? 'Graph'}</h2>
          {choices.length > 2 && (
            <select aria-label="Group by" value={split} onChange={(e) => show(time, filters, e.target.value)}>
              {choices.map((c) => <option key={c} value={c}>{c === eachSeries ? 'Individual series' : c === together ? 'All series combined' : `By ${c}`}</option>)}
            </select>
          )}
        </div>
        <TimePicker value={time} steps={false} onChange={(t) => show(t, filters)} onRefresh={() => setRuns(runs + 1)} />
      </div>
      {series.error && <Failure error={series.error} />}
      {!series.error && !suggestion && <Loading />}
      {found?.count === 0 && <LatestData from={from} onShow={(end) => show({ ...time, end }, filters)} />}
      {suggestion && plotted && found && (
        <>
          <SuggestedPlot
            suggestion={plotted}
            time={time}
            runs={runs}
            onZoom={(a, b) => show({ ...time, range: Math.max(1, Math.round(b - a)), end: Math.round(b) }, filters)}
            onGaugeHistogram={() => setGaugeSelector(from)}
          />
          <p className="expression">
            {suggestion.queries.map((q) => <code key={q.expr}>{q.expr}</code>)}
            <a href={address('query', encode({ time, combined: suggestion.queries.length > 1, panels: suggestion.queries.map((q) => newPanel(q.expr)) }))}>Open in PromQL</a>
          </p>
          <LabelTable values={found.values} filters={filters} onFilter={(labels) => show(time, labels)} />
        </>
      )}
    </article>
  );
}

/** parseLabels ignores a malformed parameter. */
function parseLabels(text: string | null): Labels {
  try {
    return Object.fromEntries(Object.entries(JSON.parse(text ?? '{}') as Labels).filter(([, value]) => typeof value === 'string'));
  } catch {
    return {};
  }
}

/** inspect loads the series of a metric, and chooses its type and how to group it. */
async function inspect(listed: Metric, filters: Labels, time: TimeWindow, signal: AbortSignal) {
  const from = selector(listed.name, filters);
  const end = time.end ?? Date.now() / 1000;
  const found = await data<Labels[]>('api/v1/series', { 'match[]': from, start: String(end - time.range), end: String(end), limit: String(mostSeries) }, { method: 'POST', signal });
  const values = valuesOf(found);
  const metric = { ...listed };
  if (metric.type === 'histogram' && metric.name.endsWith('_bucket') && found.length > 0 && !values.has('le')) metric.type = 'unknown';
  if (metric.type === 'unknown' && (await isNativeHistogram(from, end, time.range, signal))) metric.type = 'histogram';
  if (metric.type === 'histogram' || areFew(found.length)) return { metric, count: found.length, values, split: eachSeries };
  // Without current samples, the number of label values decides.
  const samples = await queryInstant(measure(metric, filters, autoStep(time.range)), end, signal, mostSeries).catch(() => undefined);
  return { metric, count: found.length, values, split: bestSplit(values, samples?.data.resultType === 'vector' ? samples.data.result : []) };
}

/** isNativeHistogram checks the latest sample of one series. Unlike a bare selector, last_over_time finds it behind a staleness marker. */
async function isNativeHistogram(from: string, end: number, range: number, signal: AbortSignal): Promise<boolean> {
  const params = { query: `last_over_time(${from}[${duration(range)}])`, time: String(end), limit: '1' };
  const found = await data<{ result: Sample[] }>('api/v1/query', params, { method: 'POST', signal }).catch(() => undefined);
  return found?.result[0]?.histogram !== undefined;
}

/** LastSample looks back over the whole window, not only the usual five minutes. */
function LastSample({ from, time, runs }: { from: string; time: TimeWindow; runs: number }) {
  const asked = useAnswer((signal) => newestSample(from, time, signal), [from, time.range, time.end, runs], refreshMillis(time));
  if (!asked.data) return null;
  return <span>Last sample: {ago(asked.data)}</span>;
}

async function newestSample(from: string, { range, end }: TimeWindow, signal: AbortSignal): Promise<number> {
  const params = { query: `max(timestamp(${from}))`, time: String(end ?? Date.now() / 1000), lookback_delta: String(range) };
  const { result } = await data<{ result: Sample[] }>('api/v1/query', params, { method: 'POST', signal });
  return Number(result[0]?.value?.[1]);
}
