package db

import (
	"context"
	"database/sql"
	"errors"
	"runtime"
	"testing"
)

// TestCancelBeforeCommit: the caller gets its context's error, so that a timeout is not reported as an internal error.
func TestCancelBeforeCommit(t *testing.T) {
	d := openSQLite(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := d.Read(ctx, func(tx *Tx) error {
		for cancel(); ; runtime.Gosched() { // Until database/sql has rolled back.
			if _, err := tx.tx.ExecContext(t.Context(), `SELECT 1`); errors.Is(err, sql.ErrTxDone) {
				return nil
			}
		}
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want context.Canceled", err)
	}
}
