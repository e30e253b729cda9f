import { useMemo, useState } from 'react';
import { useRead } from '../api/read';
import { count } from '../format/number';
import { NameList } from '../parts/namelist';
import { Failure, Loading } from '../parts/state';
import { columnsOf } from './answer';
import { previewOf } from './preview';

const rowHeight = 28;

interface Props {
  tables: string[];
  /** Why the tables of metrics are missing. */
  error?: Error;
  onQuery: (statement: string) => void;
}

/** TableList is the schema browser: tables, and the columns of the one that is open. */
export function TableList({ tables, error, onQuery }: Props) {
  const [expanded, setExpanded] = useState(false); // A wide screen always shows the list.
  const [filter, setFilter] = useState('');
  const [open, setOpen] = useState<string>();
  const found = useMemo(() => tables.filter((t) => t.toLowerCase().includes(filter.toLowerCase())), [tables, filter]);
  return (
    <nav className={`metrics tables${expanded ? ' open' : ''}`} aria-label="Tables">
      <button type="button" className="toggle" aria-expanded={expanded} onClick={() => setExpanded(!expanded)}>{expanded ? 'Hide tables' : 'Show tables'}</button>
      <input type="search" placeholder="Search tables" aria-label="Search tables" value={filter} onChange={(e) => setFilter(e.target.value)} />
      <p className="found">{count(found.length, 'table')}</p>
      {error && <Failure error={new Error(`The metrics could not be listed: ${error.message}`)} />}
      <NameList items={found} nameOf={(name) => name} chosen={open} rowHeight={rowHeight} onChoose={(name) => setOpen(name === open ? undefined : name)}>
        {(name) => <span className="metric-name">{name}</span>}
      </NameList>
      {open !== undefined && <Columns key={open} table={open} onQuery={onQuery} />}
    </nav>
  );
}

function Columns({ table, onQuery }: { table: string; onQuery: Props['onQuery'] }) {
  const asked = useRead(columnsOf(table));
  const columns = asked.data;
  return (
    <section className="columns" aria-label={`Columns of ${table}`}>
      <h3>{table}</h3>
      {asked.error && <Failure error={asked.error} />}
      {!asked.error && !columns && <Loading />}
      {columns && (
        <>
          <ul>{columns.map(({ name, type }) => <li key={name}><span>{name}</span> <small>{type.replace('TIMESTAMP WITH TIME ZONE', 'TIMESTAMPTZ').toLowerCase()}</small></li>)}</ul>
          <button type="button" onClick={() => onQuery(previewOf(table, columns.some(({ name }) => name === 'time')))}>Preview rows</button>
        </>
      )}
    </section>
  );
}
