import { type PlanStep, outline, treeOf } from './plantext';
import type { SQLAnswer } from './answer';
import { text } from './values';

export const isPlan = (a: SQLAnswer) => a.columns[0]?.name === 'plan_type' && a.columns[1]?.name === 'plan';

/** SQLPlan shows the answer of EXPLAIN: what is read from where, and DuckDB's operators as a tree. */
export function SQLPlan({ answer }: { answer: SQLAnswer }) {
  const lines = (type: string) => answer.rows.filter((r) => r[0] === type).map((r) => text(r[1]!));
  const known = ['logical_plan', 'physical_plan', 'duckdb_physical_plan'];
  const others = [...new Set(answer.rows.map((r) => text(r[0]!)))].filter((t) => !known.includes(t));
  return (
    <div className="plans">
      <Tree title="Data sources" steps={outline(lines('physical_plan'))} />
      <Tree title="Operators" steps={treeOf(lines('duckdb_physical_plan'))} />
      {others.map((t) => (
        <section key={t}>
          <h3>{t.replaceAll('_', ' ')}</h3>
          <pre className="text" tabIndex={0}>{lines(t).join('\n')}</pre>
        </section>
      ))}
    </div>
  );
}

function Tree({ title, steps }: { title: string; steps: PlanStep[] }) {
  if (steps.length === 0) return null;
  return (
    <section>
      <h3>{title}</h3>
      <ul className="tree"><Steps steps={steps} /></ul>
    </section>
  );
}

function Steps({ steps }: { steps: PlanStep[] }) {
  return steps.map((s, i) => (
    <li key={i}>
      <span className={/^[A-Z_]+$|Exec$/.test(s.name) ? 'kind' : 'read'}>{/^[A-Z_]+$/.test(s.name) ? s.name.replaceAll('_', ' ') : s.name}</span> <span className="read">{s.details.join(' ')}</span>
      {s.children.length > 0 && <ul><Steps steps={s.children} /></ul>}
    </li>
  ));
}
