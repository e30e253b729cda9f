package e2e

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"herringbone/internal/tier"
)

// TestInterop runs real clients against a node. make test-interop installs them.
func TestInterop(t *testing.T) {
	tier.In(t, tier.Interop)
	python, jdbc := interopPython(t), os.Getenv("HERRINGBONE_JDBC")
	n := newTokenNode(t, "")
	writer := clientNode{runningNode: &runningNode{server: n.operator.withHeader("X-Scope-OrgID", "a")}}
	writer.writeCPU()
	run := func(t *testing.T, command ...string) string {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), command[0], command[1:]...).CombinedOutput()
		if err != nil {
			t.Errorf("%v\n%s", err, out)
		}
		return string(out)
	}
	token := n.tokens["a"]
	for name, command := range map[string][]string{
		"psycopg and SQLAlchemy": {python, "testdata/interop/postgres.py", n.postgres, "a", token},
		"ADBC and InfluxDB 3":    {python, "testdata/interop/flight.py", n.flight, "a", token, "http://" + n.address},
		"JDBC":                   {"java", "-cp", jdbc, "testdata/interop/Jdbc.java", n.postgres, "a", token},
		"Flight SQL JDBC":        {"java", "--add-opens=java.base/java.nio=ALL-UNNAMED", "--sun-misc-unsafe-memory-access=allow", "-Duser.timezone=UTC", "-cp", os.Getenv("HERRINGBONE_FLIGHT_JDBC"), "testdata/interop/FlightJdbc.java", n.flight, "a", token},
		"node-postgres":          {"node", "testdata/interop/postgres.cjs", n.dsn("a", token)},
	} {
		t.Run(name, func(t *testing.T) { t.Parallel(); run(t, command...) })
	}
	for _, client := range []string{"asyncpg_pool", "sqlalchemy_async", "django_orm", "polars_uri", "adbc_postgresql", "duckdb_postgres"} {
		t.Run(client, func(t *testing.T) {
			t.Parallel()
			run(t, python, "testdata/interop/clients.py", client, n.postgres, "a", token)
		})
	}
	t.Run("psql", func(t *testing.T) {
		for command, want := range map[string]string{
			`\d`: "public|cpu|table|reader", `\dt+ c*`: "public|cpu|table|reader", `\d cpu`: "time|timestamp with time zone||not null|\nvalue|double precision|||",
			`\d+ public.cpu`: "host|text||||extended", `\dn`: "public|reader", `\l`: "a|reader|UTF8", `\du`: "reader|", `\dv`: "Did not find", `\di`: "Did not find", `\df`: "", `\dx`: "",
			`\copy (SELECT host, dc FROM cpu ORDER BY 1 LIMIT 1) to stdout csv header`: "host,dc\na,eu",
			"SELECT min(time), min(dc), 'nan'::double FROM cpu WHERE host = 'b'":       "2026-01-02 03:00:00+00||NaN",
		} {
			if got := run(t, "psql", "-XAt", "-c", command, n.dsn("a", token)); !strings.Contains(got, want) || want == "" && got != "" {
				t.Errorf("%s printed %q, want %q", command, got, want)
			}
		}
	})
}

func interopPython(t testing.TB) string {
	t.Helper()
	python := os.Getenv("HERRINGBONE_PYTHON")
	if python == "" {
		t.Fatal("HERRINGBONE_PYTHON is not set; run make test-interop or make bench-iceberg")
	}
	return python
}
