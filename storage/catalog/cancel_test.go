package catalog

import (
	"context"
	"database/sql"
	"errors"
	"path/filepath"
	"runtime"
	"testing"
)

// TestCancelBeforeCommit: the caller gets its context's error, so that a timeout is not reported as an internal error.
func TestCancelBeforeCommit(t *testing.T) {
	c, err := OpenSQLite(t.Context(), filepath.Join(t.TempDir(), "catalog.db"), DefaultOptions(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err = c.db.Look(ctx, func(tx *transaction) error {
		for cancel(); ; runtime.Gosched() { // Until database/sql has rolled back.
			if _, err := tx.ExecContext(t.Context(), `SELECT 1`); errors.Is(err, sql.ErrTxDone) {
				return nil
			}
		}
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want context.Canceled", err)
	}
}
