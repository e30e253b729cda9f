import { type CompletionSource, ifNotIn } from '@codemirror/autocomplete';
import { PostgreSQL, sql } from '@codemirror/lang-sql';
import { useMemo } from 'react';
import { cached } from '../api/read';
import { columnsOf } from '../sql/answer';
import { quoteName, tableBehind, tableName } from '../sql/names';
import { closest } from './closest';
import Editor, { type EditorProps } from './editor';

interface Props extends EditorProps {
  /** All tables, and the columns that they may have. */
  tables: string[];
  columns: string[];
}

const fitting = (names: string[], typed: string, type: string, quoted: (name: string) => string) =>
  closest(names, typed, (name) => name).map((name) => ({ label: name, apply: quoted(name), type }));

/** completeNames offers tables and columns. After a table or its alias and a dot, it offers only the columns of that table. */
function completeNames(tables: string[], columns: string[]): CompletionSource {
  return ifNotIn(['String', 'QuotedIdentifier', 'LineComment', 'BlockComment'], async (context) => {
    const word = context.matchBefore(/[\w:.]+/);
    if (!word && !context.explicit) return null;
    const [typed, from] = [word?.text ?? '', word?.from ?? context.pos];
    const dot = typed.lastIndexOf('.');
    const table = dot > 0 ? tableBehind(typed.slice(0, dot), context.state.doc.toString(), tables) : undefined;
    if (table !== undefined) {
      const own = await cached(columnsOf(table)).catch(() => []);
      return { from: from + dot + 1, options: fitting(own.map((c) => c.name), typed.slice(dot + 1), 'property', quoteName) };
    }
    return { from, options: [...fitting(columns, typed, 'property', quoteName), ...fitting(tables, typed, 'type', tableName)] };
  });
}

export default function SQLEditor({ tables, columns, ...props }: Props) {
  const language = useMemo(
    () => [sql({ dialect: PostgreSQL, upperCaseKeywords: true }), PostgreSQL.language.data.of({ autocomplete: completeNames(tables, columns) })],
    [tables, columns],
  );
  return <Editor {...props} label="SQL statement" hint="Enter a SQL query and press Ctrl+Enter to run it" language={language} runKey="Mod-Enter" />;
}
