import { useVirtualizer } from '@tanstack/react-virtual';
import { type ReactNode, useMemo, useRef, useState } from 'react';

export interface Column<R> {
  name: string;
  title?: string;
  number?: boolean;
  /** The column stays in view at the right edge while the others scroll. */
  pinned?: boolean;
  /** What rows are sorted by; without it the column does not sort. */
  key?: (row: R) => string | number | null;
  cell: (row: R) => ReactNode;
}

export interface GridProps<R> {
  label: string;
  columns: Column<R>[];
  rows: R[];
  onRow?: (row: R) => void;
  height?: number;
}

const rowHeight = 28;

/** DataGrid is a table that draws only the rows in view, sorted by a click on a head. */
export function DataGrid<R>({ label, columns, rows, onRow, height = 480 }: GridProps<R>) {
  const box = useRef<HTMLDivElement>(null);
  const [sort, setSort] = useState<{ name: string; down: boolean }>();
  const sorted = useMemo(() => sortRows(rows, columns.find((c) => c.name === sort?.name)?.key, sort?.down ?? false), [rows, columns, sort]);
  const virtual = useVirtualizer({ count: sorted.length, getScrollElement: () => box.current, estimateSize: () => rowHeight, overscan: 12 });
  const items = virtual.getVirtualItems();
  const above = items[0]?.start ?? 0;
  const below = virtual.getTotalSize() - (items.at(-1)?.end ?? 0);
  return (
    <div className="grid" ref={box} style={{ maxHeight: height }} tabIndex={0} role="region" aria-label={label}>
      <table aria-rowcount={rows.length}>
        <thead>
          <tr>
            {columns.map((c) => (
              <th key={c.name} className={classOf(c)} aria-sort={sort?.name === c.name ? (sort.down ? 'descending' : 'ascending') : undefined} title={c.title}>
                {c.key ? (
                  <button type="button" onClick={() => setSort({ name: c.name, down: sort?.name === c.name ? !sort.down : !!c.number })}>
                    {c.name}
                  </button>
                ) : (
                  c.name
                )}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {above > 0 && <tr aria-hidden="true"><td colSpan={columns.length} style={{ height: above, padding: 0 }} /></tr>}
          {items.map(({ index }) => (
            <tr key={index} ref={virtual.measureElement} data-index={index} aria-rowindex={index + 1} style={{ height: rowHeight }} onClick={onRow && (() => onRow(sorted[index]!))} className={onRow && 'pick'}>
              {columns.map((c) => (
                <td key={c.name} className={classOf(c)}>{c.cell(sorted[index]!)}</td>
              ))}
            </tr>
          ))}
          {below > 0 && <tr aria-hidden="true"><td colSpan={columns.length} style={{ height: below, padding: 0 }} /></tr>}
        </tbody>
      </table>
    </div>
  );
}

const classOf = <R,>(c: Column<R>) => [c.number && 'number', c.pinned && 'pinned'].filter(Boolean).join(' ') || undefined;

function sortRows<R>(rows: R[], key: Column<R>['key'], down: boolean): R[] {
  if (!key) return rows;
  const order = (a: string | number | null, b: string | number | null) => {
    if (a === null || b === null) return a === b ? 0 : a === null ? 1 : -1;
    const by = typeof a === 'number' && typeof b === 'number' ? a - b : String(a).localeCompare(String(b), 'en', { numeric: true });
    return down ? -by : by;
  };
  return rows.map((row) => [key(row), row] as const).sort((a, b) => order(a[0], b[0])).map(([, row]) => row);
}
