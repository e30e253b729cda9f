package catalog

import (
	"testing"

	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/journal"
	"herringbone/storage/storagetest"
)

// A node that stands still in a transaction fails no commit of others, and goes on when it wakes.
func TestStandstillInTransaction(t *testing.T) {
	t.Parallel() // It waits for a time-out of the server.
	url := storagetest.Database(t)
	still, other := connect(t, url), connect(t, url)
	locked, wake, done := make(chan struct{}), make(chan struct{}), make(chan error)
	tries := 0
	go func() {
		done <- still.journal.ForTests().Database().Write(t.Context(), db.Direct, func(tx *transaction) error {
			if _, err := journal.LockState(tx); err != nil {
				return err
			}
			if tries++; tries == 1 {
				close(locked)
				<-wake
			}
			_, err := tx.Exec(t.Context(), `INSERT INTO bucket (name, value) VALUES ('a', 'b')`)
			return err
		})
	}()
	<-locked
	_, err := other.Commit(t.Context(), addition("file"))
	close(wake)
	if err != nil {
		t.Errorf("commit beside a node that stands still: %v", err)
	}
	if err := <-done; err != nil || tries < 2 {
		t.Errorf("after %d tries: %v", tries, err)
	}
}
