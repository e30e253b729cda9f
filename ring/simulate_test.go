package ring

import (
	"database/sql/driver"
	"os/exec"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"modernc.org/sqlite"

	"herringbone/internal/packagetest"
	"herringbone/storage/storagetest"
)

// simulate runs test in simulated time, in parallel with other tests.
func simulate(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	t.Parallel()
	if inChild(t) {
		sqlite.MustRegisterScalarFunction("unixepoch", 1, unixEpoch)
		inBubble(t, test)
	}
}

// unixEpoch replaces SQLite's unixepoch('subsec'), the clock of the catalog. Leases are renewed in simulated
// time, so with the real clock they would expire on a busy machine.
func unixEpoch(*sqlite.FunctionContext, []driver.Value) (driver.Value, error) {
	return float64(time.Now().UnixMicro()) / 1e6, nil
}

// inChild gives a simulation a process of its own. The zstd encoders and decoders that storage/block/encoding
// pools contain channels, and using a channel outside the synctest bubble that created it is a fatal error.
func inChild(t *testing.T) bool {
	t.Helper()
	return packagetest.InChild(t, func(cmd *exec.Cmd) {
		cmd.Env = append(cmd.Env, "GOGC=200", "GOMAXPROCS=1")
	})
}

func inBubble(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // Lets delayed messages arrive.
		test(t)
	})
}

// onBothCatalogs runs test on SQLite in simulated time, and as an integration test on PostgreSQL in real time.
func onBothCatalogs(t *testing.T, test func(t *testing.T, url string)) {
	t.Helper()
	t.Parallel()
	t.Run("SQLite", func(t *testing.T) {
		simulate(t, func(t *testing.T) { test(t, sqlitePath(t)) })
	})
	t.Run("PostgreSQL", func(t *testing.T) {
		t.Parallel()
		test(t, storagetest.Database(t))
	})
}

// sqlitePath returns the path for a new SQLite catalog.
func sqlitePath(t *testing.T) string { return filepath.Join(t.TempDir(), "catalog") }

// The catalog's clock follows simulated time.
func TestLeaseExpiresInSimulatedTime(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := catalogAt(t, sqlitePath(t))
		for _, holder := range []string{"a", "b"} {
			if _, err := c.Acquire(t.Context(), "duty/a", holder, time.Hour); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * time.Hour)
		}
	})
}
