package e2e

import (
	"testing"

	"herringbone/internal/tier"
)

// TestPgwireCatalog runs statements of the shapes that clients use to explore a database. TestInterop runs real clients.
func TestPgwireCatalog(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newClientNode(t, "", "")
	n.startReady()
	n.writeCPU()
	n.mustDo("POST", "/write", "text/plain", "Job:rate value=1")
	c := connectPgx(t, n.dsn("metrics", ""))
	const onPath = `(SELECT CASE WHEN trim(p[k]) = '"$user"' THEN user ELSE trim(p[k]) END
		FROM generate_series(array_lower(string_to_array(current_setting('search_path'), ','), 1), array_upper(string_to_array(current_setting('search_path'), ','), 1)) AS k,
		string_to_array(current_setting('search_path'), ',') p)`
	for _, test := range []struct{ text, want string }{
		// Grafana's query builder.
		{"SELECT current_setting('server_version_num')::int/100 AS version", "1500"},
		{"SELECT extversion FROM pg_extension WHERE extname = 'timescaledb'", ""},
		{"SELECT quote_ident(table_name) FROM information_schema.tables WHERE quote_ident(table_schema) IN " + onPath + " ORDER BY 1", `"Job:rate";cpu;exemplars;samples`},
		{`SELECT column_name, data_type, udt_name FROM information_schema.columns
			WHERE array_length(parse_ident('public."cpu"'), 1) = 2 AND table_name = (parse_ident('public."cpu"'))[2] ORDER BY ordinal_position LIMIT 3`,
			"time|timestamp with time zone|timestamptz;value|double precision|float8;dc|text|text"},
		// BI tools.
		{"SELECT format('%I.%I', schemaname, tablename), col_description(format('%I', tablename)::regclass::oid, 1) FROM pg_tables ORDER BY 1 LIMIT 1", `public."Job:rate"|<nil>`},
		{"SELECT t.tablename, s.n_live_tup FROM pg_tables t LEFT JOIN pg_stat_user_tables s ON s.relname = t.tablename WHERE t.tablename ~* 'PU'", "cpu|<nil>"},
		{"SELECT current_database(), current_schema(), current_user, left(pg_catalog.version(), 13)", "metrics|public|reader|PostgreSQL 15"},
		{"SELECT count(*) FROM pg_catalog.pg_index", "0"},
		// psql and drivers.
		{"SELECT relname FROM pg_catalog.pg_class WHERE relname OPERATOR(pg_catalog.~) '^(c.*)$' COLLATE pg_catalog.default AND pg_catalog.pg_table_is_visible(oid)", "cpu"},
		{"SELECT atttypid, format_type(atttypid, atttypmod), attrelid::regclass FROM pg_attribute WHERE attrelid = 'public.cpu'::regclass AND attnum = 2", "701|double precision|cpu"},
		{"SELECT CAST(c.relname AS name) FROM pg_am JOIN pg_class c ON c.oid = CAST('cpu' AS REGCLASS)", "cpu"},
		{"SELECT i.indkey[0], (information_schema._pg_expandarray(i.indkey)).n FROM pg_class c JOIN pg_index i ON c.oid = i.indrelid", ""},
	} {
		wantRows(t, c, test.want, test.text)
	}
	wantRows(t, c, "float8|double precision|[a b]", "SELECT typname, oid::regtype::text, '{a,b}'::text[] FROM pg_type WHERE oid = to_regtype($1)", "double precision")
	wantRows(t, c, "", "SELECT conname FROM pg_constraint WHERE contype = $1", "p")
	wantRows(t, c, "<nil>|cpu", "SELECT obj_description(oid, $1), relname FROM pg_class WHERE relname = $2", "pg_class", "cpu") // $1 is dropped.
	_, err := pgRows(t.Context(), c, "SELECT * FROM pg_catalog.pg_class, read_csv('x')")
	wantState(t, err, "42883")
}
