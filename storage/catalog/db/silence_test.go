package db

import (
	"context"
	"errors"
	"testing"
	"time"

	"herringbone/storage/storagetest"
)

// TestSilence: a server that says nothing for long is lost, but a transaction of many
// statements may take longer than that.
func TestSilence(t *testing.T) {
	d, err := OpenPostgres(storagetest.Database(t))
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if err := d.Migrate(t.Context()); err != nil {
		t.Fatal(err)
	}
	d.silence = time.Second
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	sleep := func(times int, seconds float64) error {
		return d.Read(ctx, func(tx *Tx) error {
			for range times {
				if _, err := tx.Exec(ctx, `SELECT pg_sleep(?)`, seconds); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := sleep(4, 0.3); err != nil {
		t.Errorf("statements that are answered: %v", err)
	}
	d.patience = 1
	if err := sleep(1, 60); !errors.Is(err, ErrUnavailable) || errors.Is(err, context.Canceled) || ctx.Err() != nil {
		t.Errorf("one that is not: %v, and the caller's context is %v", err, ctx.Err())
	}
}
