import { type CompletionSource, ifNotIn } from '@codemirror/autocomplete';
import { PostgreSQL, sql } from '@codemirror/lang-sql';
import { useMemo } from 'react';
import { ownTables, quoteName, tableName } from '../sql/names';
import { closest } from './closest';
import type { Text } from './draft';
import Editor from './editor';

interface Props {
  shown: Text;
  /** All tables, and the columns that they may have. */
  tables: string[];
  columns: string[];
  onChange: (value: string) => void;
  onRun: () => void;
}

/** completeNames offers tables and columns; behind the name of a table and a dot, columns alone. */
function completeNames(tables: string[], columns: string[]): CompletionSource {
  return ifNotIn(['String', 'QuotedIdentifier', 'LineComment', 'BlockComment'], (context) => {
    const word = context.matchBefore(/[\w:.]+/);
    if (!word && !context.explicit) return null;
    const typed = word?.text ?? '';
    const dot = ownTables.some((t) => t.startsWith(typed)) ? 0 : typed.lastIndexOf('.') + 1;
    const fitting = (names: string[], type: string, quoted: (name: string) => string) =>
      closest(names, typed.slice(dot), (name) => name).map((name) => ({ label: name, apply: quoted(name), type }));
    const options = [...fitting(columns, 'property', quoteName), ...(dot === 0 ? fitting(tables, 'type', tableName) : [])];
    return { from: (word?.from ?? context.pos) + dot, options };
  });
}

export default function SQLEditor({ tables, columns, ...props }: Props) {
  const language = useMemo(
    () => [sql({ dialect: PostgreSQL, upperCaseKeywords: true }), PostgreSQL.language.data.of({ autocomplete: completeNames(tables, columns) })],
    [tables, columns],
  );
  return <Editor {...props} label="SQL statement" hint="Enter a SQL query and press Ctrl+Enter to run it" language={language} runKey="Mod-Enter" />;
}
