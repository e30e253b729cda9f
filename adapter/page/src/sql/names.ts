/** The built-in tables that are also available when access is restricted by label. */
export const filterableTables = ['samples', 'exemplars', 'system.metrics', 'system.labels'];
export const ownTables = [...filterableTables, 'system.files', 'system.partitions', 'system.queries'];

/** quoteName writes a name as SQL takes it. */
export const quoteName = (name: string) => (/^[a-z_][a-z0-9_]*$/.test(name) ? name : `"${name.replaceAll('"', '""')}"`);

/** A table's name as it stands in a statement; those of system have two parts. */
export const tableName = (name: string) => (ownTables.includes(name) ? name : quoteName(name));
