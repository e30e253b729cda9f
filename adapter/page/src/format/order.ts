/** Sortable is what a table is sorted by. */
export type Sortable = string | number | bigint | null;

const collator = new Intl.Collator('en', { numeric: true });

const isMissing = (v: Sortable) => v === null || Number.isNaN(v);

/** compare is a total order: numbers, then texts, then NaN, then null. NaN and null are also last when descending. */
export function compare(a: Sortable, b: Sortable, descending = false): number {
  if (isMissing(a) || isMissing(b)) return Number(isMissing(a)) - Number(isMissing(b)) || Number(a === null) - Number(b === null);
  const order = ascending(a!, b!);
  return descending ? -order : order;
}

function ascending(a: string | number | bigint, b: string | number | bigint): number {
  if ((typeof a === 'string') !== (typeof b === 'string')) return typeof a === 'string' ? 1 : -1;
  const natural = typeof a === 'string' ? collator.compare(a, b as string) : 0; // It finds "01" and "1" equal.
  return natural || Number(a > b) - Number(a < b);
}

export function sortedBy<R>(rows: R[], key: (row: R) => Sortable, descending: boolean): R[] {
  return rows.map((row) => [key(row), row] as const).sort((a, b) => compare(a[0], b[0], descending)).map(([, row]) => row);
}
