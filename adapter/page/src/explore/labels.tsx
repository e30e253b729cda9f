import { useState } from 'react';
import type { Labels } from '../api/prometheus';
import { whole } from '../format/number';
import { compare } from '../format/order';
import type { Values } from './split';

/** valuesOf counts series by label and value. */
export function valuesOf(series: Labels[]): Values {
  const all: Values = new Map();
  for (const labels of series) {
    for (const [name, value] of Object.entries(labels)) {
      if (name === '__name__') continue;
      const values = all.get(name) ?? new Map<string, number>();
      values.set(value, (values.get(value) ?? 0) + 1);
      all.set(name, values);
    }
  }
  return all;
}

/** So many values of a label are listed, those with the most series. */
const mostValues = 30;

interface Props {
  values: Values;
  filters: Labels;
  onFilter: (filters: Labels) => void;
}

/** LabelTable lists labels with their values. A click on a value shows only its series. */
export function LabelTable({ values, filters, onFilter }: Props) {
  const toggle = (name: string, value: string) => {
    const { [name]: old, ...rest } = filters;
    onFilter(old === value ? rest : { ...rest, [name]: value });
  };
  // A filter stays listed without any series, so that it can be removed.
  const all = new Map([...Object.entries(filters).map(([name, value]) => [name, new Map([[value, 0]])] as const), ...values]);
  if (all.size === 0) return null;
  return (
    <section className="labels" aria-label="Labels">
      <h2>Labels</h2>
      {[...all.keys()].sort().map((name) => <Label key={name} name={name} counts={all.get(name)!} chosen={filters[name]} onToggle={(value) => toggle(name, value)} />)}
    </section>
  );
}

function Label({ name, counts, chosen, onToggle }: { name: string; counts: Map<string, number>; chosen?: string; onToggle: (value: string) => void }) {
  const [search, setSearch] = useState('');
  const searchable = counts.size > mostValues;
  const found = [...counts].filter(([value]) => !searchable || value.toLowerCase().includes(search.toLowerCase()));
  found.sort((a, b) => b[1] - a[1] || compare(a[0], b[0]));
  return (
    <div className="label">
      <h3>{name} <span>{whole(counts.size)}</span></h3>
      <div className="values">
        {searchable && <input type="search" aria-label={`Search values of ${name}`} placeholder="Search values" value={search} onChange={(e) => setSearch(e.target.value)} />}
        {found.slice(0, mostValues).map(([value, n]) => (
          <button key={value} type="button" aria-pressed={chosen === value} onClick={() => onToggle(value)} title={value}>
            <span>{value}</span> <small>{whole(n)}</small>
          </button>
        ))}
        {found.length > mostValues && <small className="more">and {whole(found.length - mostValues)} more</small>}
      </div>
    </div>
  );
}
