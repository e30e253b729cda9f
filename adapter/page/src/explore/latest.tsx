import { type Via, data } from '../api/client';
import { queryReader, useRead } from '../api/read';
import { Time } from '../parts/time';

const precision = 60;

const latestOf = queryReader('latest samples', findLatest);

/** LatestData says when a selector last had samples, and offers to show that time. */
export function LatestData({ from, onShow }: { from: string; onShow: (end: number) => void }) {
  const { data: end, loading } = useRead(latestOf(from));
  if (!end || loading) return null;
  return (
    <div className="note warn" role="status">
      <p>There are no samples in this time range. The latest are from about <Time at={new Date(end * 1000).toISOString()} />.</p>
      <button type="button" onClick={() => onShow(end)}>Show the latest samples</button>
    </div>
  );
}

/** findLatest searches backwards with series lookups, because a query over all time would read every sample. */
async function findLatest(from: string, via: Via): Promise<number | null> {
  const hasSeries = async (start: number, end: number) =>
    (await data<unknown[]>('api/v1/series', { 'match[]': from, start: String(start), end: String(end), limit: '1' }, { ...via, method: 'POST' })).length > 0;
  let end = Math.ceil(Date.now() / 1000 / precision) * precision;
  let width = 64 * precision;
  for (; !(await hasSeries(end - width, end)); width *= 4) {
    end -= width;
    if (end < 0) return null;
  }
  for (width /= 2; width >= precision; width /= 2) {
    if (!(await hasSeries(end - width, end))) end -= width;
  }
  return end;
}
