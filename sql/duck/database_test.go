package duck

import (
	"fmt"
	"testing"
)

// Clear reuses a prepared statement, which must also find what was created after it was prepared.
func TestClearDropsEverythingEachTime(t *testing.T) {
	const count = "SELECT (SELECT count(*) FROM duckdb_tables()) + (SELECT count(*) FROM duckdb_views() WHERE NOT internal)"
	i := open(t, Options{})
	if err := i.Clear(t.Context()); err != nil {
		t.Fatal(err)
	}
	for round, settings := range []Settings{{}, {PostgreSQL: true}, {Zone: "Europe/Berlin"}, {}} {
		if err := i.Configure(settings); err != nil {
			t.Fatal(err)
		}
		err := i.Exec(t.Context(),
			fmt.Sprintf("CREATE SCHEMA s%d", round),
			fmt.Sprintf(`CREATE TABLE s%d."a""b" AS SELECT 1`, round),
			fmt.Sprintf("CREATE TABLE t%d AS SELECT 1", round),
			fmt.Sprintf("CREATE VIEW v%[1]d AS FROM t%[1]d", round))
		if err != nil {
			t.Fatal(err)
		}
		if got := rows(t, i, count)[0]; got != "3" {
			t.Fatalf("round %d: %s tables and views before Clear, want 3", round, got)
		}
		if err := i.Clear(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := rows(t, i, count)[0]; got != "0" {
			t.Fatalf("round %d: %s tables and views remain after Clear", round, got)
		}
	}
}
