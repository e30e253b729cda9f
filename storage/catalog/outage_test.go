package catalog

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/series"
	"herringbone/storage/storagetest"
)

// failStatements makes version checks and lease renewals in PostgreSQL fail with the code that is passed to the returned
// function. An empty code ends that.
func (r *proofRig) failStatements() (setCode func(string)) {
	run := func(statement string, args ...any) {
		r.t.Helper()
		_, err := writePool(r.writer).ExecContext(r.t.Context(), statement, args...)
		r.must(err)
	}
	run(`CREATE TABLE fault AS SELECT '' AS code;
		CREATE FUNCTION works() RETURNS boolean LANGUAGE plpgsql AS $$ DECLARE c text := (SELECT code FROM fault); BEGIN
			IF c <> '' THEN RAISE EXCEPTION 'injected failure' USING ERRCODE = c; END IF;
			RETURN true; END $$;
		ALTER TABLE leases ADD CHECK (works());
		ALTER TABLE access_state RENAME TO stored_access_state;
		CREATE VIEW access_state AS SELECT * FROM stored_access_state WHERE works()`)
	return func(code string) { run(`UPDATE fault SET code = $1`, code) }
}

func TestUnlistedErrorsAreOutages(t *testing.T) {
	t.Parallel()
	ctx, rng := t.Context(), seed.Rand(t)
	r := newProofRigOn(t, storagetest.Database(t))
	lease, err := r.reader.Acquire(ctx, DutyLeasePrefix+"test", "reader", time.Hour)
	r.must(err)
	renew := func() error {
		_, err := r.reader.Renew(ctx, lease, time.Hour)
		return err
	}
	setCode := r.failStatements()
	codes := []string{"58030", "58P01", "42501", "55000", "XX000"}
	for range tier.Size(5, 20, 200) { // No error that the driver or the catalog knows starts with these letters.
		codes = append(codes, fmt.Sprintf("%c%04X", 'I'+rng.IntN(7), rng.IntN(1<<16)))
	}
	for _, code := range codes {
		for name, call := range map[string]func() error{"version check": func() error { return r.reader.Current(ctx) }, "renewal": renew} {
			setCode(code)
			wantRefusal(t, call(), ErrUnavailable, code)
			if cause := r.reader.journal.OutageCause(); cause == nil || !strings.Contains(cause.Error(), "injected failure") {
				t.Fatalf("after a %s with the code %s, the outage is %v", name, code, cause)
			}
			r.must(r.reader.CurrentForRead(ctx))
			setCode("")
			r.must(errors.Join(r.reader.Current(ctx), renew(), r.reader.journal.OutageCause()))
		}
	}

	r.commit()
	setCode("58030")
	wantRefusal(t, r.reader.CurrentForRead(ctx), series.ErrOverload, "has changed since")
}

func TestProofsDoNotHideCorruption(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newProofRig(t)
		_, err := writePool(r.writer).ExecContext(t.Context(), `UPDATE catalog_state SET version = 'text'`)
		r.must(err)
		r.must(r.reader.ProveCurrent(t.Context()))
		if err := r.reader.CurrentForRead(t.Context()); !errors.Is(err, series.ErrCorrupt) || r.reader.Unavailable() {
			t.Errorf("got %v, and the outage %v", err, r.reader.journal.OutageCause())
		}
	})
}

func TestRefreshOutlastsItsFirstReader(t *testing.T) {
	t.Parallel()
	r := newProofRigOn(t, storagetest.Database(t))
	commitAll(t, r.writer, r.upload(addition("a")))
	var slow atomic.Bool
	resume, o := make(chan struct{}), r.options()
	o.Verify = func(Position) error { // It is called in the transaction of a refresh.
		if slow.Load() {
			<-resume
		}
		return nil
	}
	reader, err := r.open(r.database, o)
	r.must(err)
	commitAll(t, r.writer, r.upload(addition("b")))

	slow.Store(true)
	refreshed, checked := reader.NextSnapshot(), make(chan error, 1)
	go func() { checked <- reader.Current(t.Context()) }()
	select {
	case err = <-checked:
	case <-time.After(refreshTime):
		err = errors.New("the check waits for the whole refresh")
	}
	close(resume)
	wantRefusal(t, err, series.ErrOverload, "catalog database")
	select {
	case <-refreshed:
	case <-time.After(refreshTime):
		t.Fatal("the refresh ended with its reader")
	}
	if n := reader.Snapshot().Len(); n != 2 {
		t.Errorf("the snapshot has %d files, want 2", n)
	}
}

// After a failover, the old primary keeps responding, and the log has an entry that it lacks, but no challenge.
func TestOutdatedPrimaryIsNoticedAtTheNextPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, writer := newLogRig(t, sqlitePath(t))
		o := r.options()
		o.Log.Interval = 0
		replica, err := r.open(r.database, o)
		r.must(err)
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- replica.RunLog(ctx, func() bool { return false }) }()
		time.Sleep(replica.journal.ForTests().Interval() * 3 / 2)

		before := r.image(writer)
		commitAll(t, writer, r.upload(addition("a")))
		r.revert(writer, before)
		time.Sleep(replica.journal.ForTests().Interval())
		if err := replica.Current(t.Context()); err == nil && replica.Snapshot().Len() == 0 {
			t.Error("the replica still uses the outdated database")
		}
		stop()
		if err := <-done; err != nil && !errors.Is(err, ErrWrongHistory) {
			t.Error(err)
		}
		time.Sleep(time.Minute) // Abandoned checks of the database end.
	})
}

func TestUnlistedErrorsOfWritesAreOutages(t *testing.T) {
	t.Parallel()
	r := newProofRigOn(t, storagetest.Database(t))
	c, edit := r.writer, r.upload(addition("a"))
	run := func(statements string) {
		_, err := writePool(c).ExecContext(t.Context(), statements)
		r.must(err)
	}
	run(`CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE EXCEPTION 'I/O error' USING ERRCODE = '58030'; END $$;
		CREATE TRIGGER fail BEFORE INSERT ON files FOR EACH STATEMENT EXECUTE FUNCTION fail();
		CREATE TRIGGER fail BEFORE INSERT ON metadata FOR EACH STATEMENT EXECUTE FUNCTION fail()`)
	if _, err := c.Commit(t.Context(), edit); !errors.Is(err, ErrUnavailable) {
		t.Errorf("the commit returned %v, want an outage", err)
	}
	c.RememberMetadata(series.DefaultTenant, []series.Metadata{{Metric: "m", Help: "h"}}, time.Now().UnixMilli())
	if err := c.StoreMetadata(t.Context()); !errors.Is(err, ErrUnavailable) {
		t.Errorf("storing metadata returned %v, want an outage", err)
	}

	run(`DROP FUNCTION fail CASCADE`)
	r.must(c.StoreMetadata(t.Context()))
	if list, err := c.Metadata(t.Context(), series.DefaultTenant, "", 0); err != nil || len(list) != 1 {
		t.Errorf("after the outage, the metadata is %v, %v", list, err)
	}
}

// outdatedReader returns a catalog that lacks a commit, and whose refreshes call verify in their transaction.
func outdatedReader(t *testing.T, verify func() error) *Catalog {
	r := newProofRigOn(t, storagetest.Database(t))
	commitAll(t, r.writer, r.upload(addition("a")))
	var opened atomic.Bool
	o := r.options()
	o.Verify = func(Position) error {
		if opened.Load() {
			return verify()
		}
		return nil
	}
	reader, err := r.open(r.database, o)
	r.must(err)
	commitAll(t, r.writer, r.upload(addition("b")))
	opened.Store(true)
	return reader
}

func TestStuckRefreshAffectsOnlyItsCheck(t *testing.T) {
	t.Parallel()
	var stuck atomic.Bool
	reader := outdatedReader(t, func() error {
		if !stuck.Swap(true) {
			<-t.Context().Done()
		}
		return nil
	})
	wantRefusal(t, reader.Current(t.Context()), series.ErrOverload, "catalog database")
	if err := reader.Away(); err != nil {
		t.Errorf("a database that responds counts as away: %v", err)
	}
	if err := reader.Current(t.Context()); err != nil || reader.Snapshot().Len() != 2 {
		t.Errorf("the next check returned %v, with %d of 2 files", err, reader.Snapshot().Len())
	}
}

func TestSlowRefreshReportsCorruption(t *testing.T) {
	t.Parallel()
	var started atomic.Bool
	resume := make(chan struct{})
	reader := outdatedReader(t, func() error {
		if started.Swap(true) {
			<-t.Context().Done()
		}
		<-resume
		return series.Errorf(series.ErrCorrupt, "damaged rows")
	})
	err := reader.Current(t.Context())
	close(resume)
	wantRefusal(t, err, series.ErrOverload, "catalog database")
	wantRefusal(t, reader.Current(t.Context()), series.ErrCorrupt, "damaged rows")
}

func TestRefreshThatFailsAfterItsCheckIsAnOutage(t *testing.T) {
	t.Parallel()
	var started atomic.Bool
	resume := make(chan struct{})
	reader := outdatedReader(t, func() error {
		if started.Swap(true) {
			<-t.Context().Done()
		}
		<-resume
		return errors.New("an error that no list contains")
	})
	err := reader.Current(t.Context())
	close(resume)
	wantRefusal(t, err, series.ErrOverload, "catalog database")
	if err := reader.Current(t.Context()); !errors.Is(err, ErrUnavailable) || !reader.Unavailable() {
		t.Errorf("got %v, want an outage", err)
	}
}
