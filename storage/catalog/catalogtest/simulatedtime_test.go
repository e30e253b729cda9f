package catalogtest

import (
	"database/sql"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

func TestLockWaitsLeaveSimulatedTimeAlone(t *testing.T) {
	if timeIsSimulated() {
		t.Error("real time counts as simulated")
	}
	holding, release := make(chan struct{}), make(chan struct{})
	name := "file:" + filepath.Join(t.TempDir(), "db") + "?_pragma=busy_timeout(10000)&_txlock=immediate"
	transact := func(t *testing.T, during func()) {
		db, err := sql.Open("sqlite", name)
		if err != nil {
			t.Error(err)
			return
		}
		defer db.Close()
		tx, err := db.Begin()
		during()
		if err != nil {
			t.Error(err)
			return
		}
		tx.Rollback()
	}
	go func() {
		defer close(release)
		transact(t, func() {
			close(holding)
			time.Sleep(100 * time.Millisecond) // Only makes it likely that the other connection has to wait.
		})
	}()
	<-holding
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		transact(t, func() {})
		if waited := time.Since(began); waited != 0 {
			t.Errorf("%v of simulated time have passed", waited)
		}
	})
	<-release
}
