import { useVirtualizer } from '@tanstack/react-virtual';
import { useMemo, useRef, useState } from 'react';
import { useAnswer } from '../api/use';
import { count } from '../format/number';
import { Failure, Loading } from '../parts/state';
import { ask, text } from './answer';
import { tableName } from './names';

const rowHeight = 28;

interface Props {
  tables: string[];
  onQuery: (statement: string) => void;
}

/** TableList is the schema browser: tables, and the columns of the one that is open. */
export function TableList({ tables, onQuery }: Props) {
  const [filter, setFilter] = useState('');
  const [open, setOpen] = useState<string>();
  const found = useMemo(() => tables.filter((t) => t.toLowerCase().includes(filter.toLowerCase())), [tables, filter]);
  const box = useRef<HTMLDivElement>(null);
  const rows = useVirtualizer({ count: found.length, getScrollElement: () => box.current, estimateSize: () => rowHeight, overscan: 10 });
  return (
    <nav className="metrics tables" aria-label="Tables">
      <input type="search" placeholder="Search tables" aria-label="Search tables" value={filter} onChange={(e) => setFilter(e.target.value)} />
      <p className="found">{count(found.length, 'table')}</p>
      <div className="metric-rows" ref={box}>
        <ul style={{ height: rows.getTotalSize() }}>
          {rows.getVirtualItems().map(({ index, start }) => {
            const name = found[index]!;
            return (
              <li key={name} style={{ transform: `translateY(${start}px)`, height: rowHeight }}>
                <button type="button" aria-current={name === open ? 'true' : undefined} title={name} onClick={() => setOpen(name === open ? undefined : name)}>
                  <span className="metric-name">{name}</span>
                </button>
              </li>
            );
          })}
        </ul>
      </div>
      {open !== undefined && <Columns key={open} table={open} onQuery={onQuery} />}
    </nav>
  );
}

function Columns({ table, onQuery }: { table: string; onQuery: Props['onQuery'] }) {
  const asked = useAnswer((signal) => ask(`DESCRIBE ${tableName(table)}`, 'UTC', signal), []);
  const columns = asked.data?.rows.map((r) => [text(r[0]!), text(r[1]!)] as const);
  const order = columns?.some(([name]) => name === 'time') ? ' ORDER BY time DESC' : '';
  return (
    <section className="columns" aria-label={`Columns of ${table}`}>
      <h3>{table}</h3>
      {asked.error && <Failure error={asked.error} />}
      {!asked.error && !columns && <Loading />}
      {columns && (
        <>
          <ul>{columns.map(([name, type]) => <li key={name}><span>{name}</span> <small>{type.replace('TIMESTAMP WITH TIME ZONE', 'TIMESTAMPTZ').toLowerCase()}</small></li>)}</ul>
          <button type="button" onClick={() => onQuery(`SELECT * FROM ${tableName(table)}${order} LIMIT 100`)}>Preview rows</button>
        </>
      )}
    </section>
  );
}
