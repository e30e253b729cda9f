package member

import (
	"database/sql/driver"
	"path/filepath"
	"testing"
	"time"

	"modernc.org/sqlite"

	"herringbone/internal/packagetest"
)

func TestMain(m *testing.M) {
	// Leases expire by SQLite's clock, which must follow simulated time.
	sqlite.MustRegisterScalarFunction("unixepoch", 1, func(*sqlite.FunctionContext, []driver.Value) (driver.Value, error) {
		return float64(time.Now().UnixMicro()) / 1e6, nil
	})
	packagetest.Main(m)
}

func sqlitePath(t *testing.T) string { return filepath.Join(t.TempDir(), "catalog") }
