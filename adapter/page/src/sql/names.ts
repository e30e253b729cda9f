/** The built-in tables that are also available when access is restricted by label. */
const filterableTables = ['samples', 'exemplars', 'system.metrics', 'system.labels', 'system.columns', 'system.views'];
export const ownTables = [...filterableTables, 'system.files', 'system.partitions', 'system.queries', 'system.usage'];

/** tableNames lists the built-in tables, the views, and the metrics that no view hides. */
export const tableNames = (restricted: boolean, views: string[] = [], metrics: string[] = []) =>
  [...(restricted ? filterableTables : ownTables), ...views, ...metrics.filter((name) => !views.includes(name.toLowerCase()))];

/** The words that DuckDB does not accept as the name of a table or column. */
const reserved = new Set(`all analyse analyze and anti any array as asc asof asymmetric at authorization binary both by case cast check collate collation
  column concurrently constraint create cross default deferrable desc describe distinct do else end except false fetch for foreign freeze from full glob grant
  group having ilike in initially inner intersect into is isnull join lambda lateral leading left like limit natural not notnull null offset on only or order
  outer overlaps pivot pivot_longer pivot_wider placing positional primary qualify references returning right select semi show similar some summarize
  symmetric table tablesample then to trailing true union unique unpack unpivot using variadic verbose when where window with`.split(/\s+/));

/** quoteName writes a name as SQL takes it. */
export const quoteName = (name: string) => (/^[a-z_][a-z0-9_]*$/.test(name) && !reserved.has(name) ? name : `"${name.replaceAll('"', '""')}"`);

/** A table's name as it stands in a statement; those of system have two parts. */
export const tableName = (name: string) => (ownTables.includes(name) ? name : quoteName(name));

/** tableBehind returns the table that a qualifier in a statement stands for: the one with this alias, or else with this name. */
export function tableBehind(qualifier: string, statement: string, tables: string[]): string | undefined {
  const aliases = statement.matchAll(/(?:\bfrom\s|\bjoin\s|,)\s*(?=(?:"((?:[^"]|"")+)"|([\w.]+))\s+(?:as\s+)?(\w+))/gi);
  const names = [...aliases].filter((m) => m[3]!.toLowerCase() === qualifier.toLowerCase()).map((m) => m[1]?.replaceAll('""', '"') ?? m[2]!);
  return [...names, qualifier].find((name) => tables.includes(name));
}
