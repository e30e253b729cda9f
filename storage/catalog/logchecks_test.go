package catalog

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/storage/catalog/journal"
	"herringbone/storage/catalog/logstore"
)

// compactedStore returns a store whose file a has been replaced by b and collected, and its database and bucket from before that.
func compactedStore(t *testing.T) (r *logRig, c *Catalog, dump string, objects map[string][]byte) {
	r, c = newLogRig(t, sqlitePath(t))
	commitAll(t, c, r.upload(addition("a")))
	dump, objects = sqlitePath(t), maps.Clone(r.bucket.objects)
	r.revert(r.plain(dump), r.image(c))
	commitAll(t, c, r.upload(Edit{Token: "b", Add: []File{sampleFile("b", 1)}, Remove: []string{"a"}}))
	r.must(r.checkpoint(c))
	delete(r.bucket.objects, "objects/a")
	return r, c, dump, objects
}

func TestAbandonedCommits(t *testing.T) {
	ctx := t.Context()
	r, _, dump, _ := compactedStore(t)
	old, before := r.plain(dump), maps.Clone(r.bucket.objects)
	claim := func() error { return old.ClaimLog(ctx, *r.options().Log, func() error { return old.StartEpoch(ctx) }) }
	position := r.position(old)
	wantRefusal(t, claim(), ErrWrongBucket, "catalog rebuild")
	r.wantObjects(r.bucket, before)
	if now := r.position(old); now.Log.ID != position.Log.ID || now.Epoch != position.Epoch {
		t.Fatalf("the refusal has changed the database to %+v", now)
	}

	r.upload(addition("a"))
	r.must(claim())
	r.database = dump
	c := r.node()
	for _, want := range []bool{true, true, true, false} {
		if !want {
			delete(r.bucket.objects, "objects/b")
		}
		r.must(r.checkpoint(c))
		x, err := c.journal.ForTests().Index(ctx)
		r.must(err)
		if kept := x.Checkpoints[0].Epoch == position.Log.Epoch; kept != want {
			t.Fatalf("the abandoned checkpoint is kept: %v, but its file exists: %v", kept, want)
		}
	}
}

func TestQuarantinedFileMayBeMissing(t *testing.T) {
	r, c, _, objects := compactedStore(t)
	r.must(c.Quarantine(t.Context(), "b", "missing"))
	r.restoreBucket(objects)
	wantFiles(t, r.node(), 1)
}

// The upload of an entry is retried while the bucket is being restored, so it follows entries that are gone.
func TestBucketRestoredDuringUpload(t *testing.T) {
	r, c, _, objects := compactedStore(t)
	r.bucket.onPut.Store(&putHook{logstore.EntryPrefix, func(put func() error) error {
		r.restoreBucket(objects)
		return put()
	}})
	commitAll(t, c, deleteEdit("c"))
	_, err := c.ConfirmLog(t.Context()) // Garbage collection would delete a.
	wantRefusal(t, err, ErrLogBehind, "restored to an earlier state")
}

// The restored log ends at the number of the database's last entry, but in an earlier epoch.
func TestBucketRestoredToSameNumber(t *testing.T) {
	r, c := newLogRig(t, sqlitePath(t))
	start := maps.Clone(r.bucket.objects)
	commitAll(t, c, deleteEdit("a"), deleteEdit("b"))
	earlier, last := maps.Clone(r.bucket.objects), r.position(c).Log.Seq
	r.restoreBucket(start)
	commitAll(t, c, r.upload(addition("c"))) // It starts an epoch first.
	if got := r.position(c).Log.Seq; got != last {
		t.Fatalf("the database is at entry %d, want %d", got, last)
	}
	r.restoreBucket(earlier)
	_, err := c.Commit(t.Context(), deleteEdit("d"))
	wantRefusal(t, err, ErrUnavailable, "restored to an earlier state")
	r.wantObjects(r.bucket, earlier)
}

// A checkpoint after the gap would hide it.
func TestNoCheckpointInRestoredBucket(t *testing.T) {
	r, c, _, objects := compactedStore(t)
	r.bucket.onPut.Store(&putHook{logstore.EntryPrefix, func(put func() error) error {
		r.restoreBucket(objects)
		return put()
	}})
	commitAll(t, c, deleteEdit("c"))
	wantRefusal(t, r.checkpoint(c), ErrLogBehind, "restored to an earlier state")
	_, err := r.open(r.database, r.options())
	wantRefusal(t, err, ErrLogBehind, "restored to an earlier state")
}

// After a crash, the abandoned files are listed only by the entries that follow the last checkpoint.
func TestAbandonedEntriesKeepTheirCheckpoint(t *testing.T) {
	ctx := t.Context()
	r, c := newLogRig(t, sqlitePath(t))
	r.bucket.modified = time.UnixMilli(r.clock.Load())
	dump := sqlitePath(t)
	old := r.plain(dump)
	r.revert(old, r.image(c))
	commitAll(t, c, r.upload(addition("a")))
	abandoned := r.position(c).Log.Epoch
	r.must(old.ClaimLog(ctx, *r.options().Log, func() error { return old.StartEpoch(ctx) }))
	r.database = dump
	c = r.node()
	for _, want := range []bool{true, false} {
		r.must(r.checkpoint(c))
		x, err := c.journal.ForTests().Index(ctx)
		r.must(err)
		if kept := x.Covers(LogPosition{Epoch: abandoned, Seq: x.Trimmed}); kept != want {
			t.Fatalf("the abandoned checkpoint is kept: %v, want %v", kept, want)
		}
		r.clock.Add(logstore.Retention.Milliseconds())
	}
}

// startBeside starts node b with another address while node a is running. beforePoll runs before each of a's polls. The
// time is simulated, so that a's answer is never late.
func startBeside(t *testing.T, r *logRig, a *Catalog, b *memoryBucket, beforePoll func()) (*Catalog, error) {
	_, err := a.Acquire(t.Context(), NodeLeasePrefix+"a", "a", time.Hour)
	r.must(err)
	o := r.options()
	o.Log.Bucket, o.Log.Address, o.Log.Node, o.Log.Interval = b, "second address", "b", time.Second
	var c *Catalog
	done := make(chan error)
	go func() {
		var err error
		c, err = r.open(r.database, o)
		done <- err
	}()
	for {
		select {
		case err := <-done:
			return c, err
		case <-time.After(o.Log.Interval):
			beforePoll()
			r.must(a.journal.ForTests().Poll(t.Context(), false))
		}
	}
}

// A live mirror gets every entry that the running node appends.
func TestMirrorIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, running := newLogRig(t, sqlitePath(t))
		mirror := &memoryBucket{objects: maps.Clone(r.bucket.objects)}
		_, err := startBeside(t, r, running, mirror, func() {
			commitAll(t, running, addition(strings.ToUpper(randomID())))
			r.must(mirror.request(func() error { maps.Copy(mirror.objects, r.bucket.objects); return nil }))
		})
		wantRefusal(t, err, ErrWrongBucket, "a copy or a mirror")
		commitAll(t, running, addition("a"))
	})
}

func TestOnlyWritersAreAskedAboutAnAddress(t *testing.T) {
	ctx := t.Context()
	r, c := newLogRig(t, sqlitePath(t))
	lease, err := c.Acquire(ctx, NodeLeasePrefix+"q", "q", time.Hour)
	r.must(err)
	o := r.options()
	o.Log.Address, o.Log.Node = "second address", "w"
	start := func(about string) error {
		r.must(c.Describe(ctx, lease, about))
		_, err := r.open(r.database, o)
		return err
	}
	r.must(start(`{"roles":["query"],"address_checks":true}`))
	r.must(start(`{"roles":["ingest","query"]}`)) // Version 0.5.0.
	wantRefusal(t, start(`{"roles":["ingest","query"],"address_checks":true}`), ErrWrongBucket, "stop all nodes and start them with the new one")
	_, err = c.Acquire(ctx, CompactorLeasePrefix+"q", "q", time.Hour)
	r.must(err)
	r.must(start(`{"roles":["compact"]}`))
	wantRefusal(t, start(`{"roles":["compact"],"address_checks":true}`), ErrWrongBucket, "have not confirmed")
}

// Nodes that start during an outage of their new endpoint hold leases, and must not wait for each other.
func TestNodeIsAskedOnlyAfterJoining(t *testing.T) {
	r, first := newLogRig(t, sqlitePath(t))
	o := r.options()
	o.Later, o.Log.Address = true, "new endpoint"
	r.bucket.down.Store(true)
	c, err := r.open(r.database, o)
	r.must(err)
	if !first.AnswersAddressChecks() || c.AnswersAddressChecks() {
		t.Fatalf("the running node is asked: %v, and the waiting node: %v", first.AnswersAddressChecks(), c.AnswersAddressChecks())
	}
	r.bucket.down.Store(false)
	r.must(c.AwaitLog(t.Context()))
	if !c.AnswersAddressChecks() {
		t.Error("the node is not asked after it has joined")
	}
}

// Each node has its own endpoint of a bucket that is restored. The test follows the advice in the errors.
func TestRestoredBucketWithTwoEndpoints(t *testing.T) {
	ctx := t.Context()
	r, a := newLogRig(t, sqlitePath(t))
	second := r.options()
	second.Log.Address = "second endpoint"
	b, err := r.open(r.database, second)
	r.must(err)
	commitAll(t, b, r.upload(addition("a")))
	objects := maps.Clone(r.bucket.objects)
	for i, c := range []*Catalog{a, b, a} {
		commitAll(t, c, deleteEdit(fmt.Sprint(i)))
	}
	want := a.Snapshot().TombstonesState()
	r.restoreBucket(objects)

	_, err = r.open(r.database, second)
	wantRefusal(t, err, ErrWrongBucket, "keeps its log and files in home")
	_, err = r.open(r.database, r.options())
	wantRefusal(t, err, ErrWrongBucket, "restored to an earlier state")
	wantRefusal(t, err, ErrWrongBucket, "claim --abandon-commits")
	offline := r.plain(r.database)
	r.must(offline.ClaimLog(ctx, *r.options().Log, func() error { return offline.StartEpoch(ctx) }))
	b, err = r.open(r.database, second)
	r.must(err)
	wantFiles(t, b, 1)
	if got := b.Snapshot().TombstonesState(); got != want {
		t.Errorf("the deletes are %+v, want %+v", got, want)
	}
}

func TestSecondEndpointIsAccepted(t *testing.T) { synctest.Test(t, secondEndpointIsAccepted) }

func secondEndpointIsAccepted(t *testing.T) {
	r, running := newLogRig(t, sqlitePath(t))
	second, err := startBeside(t, r, running, r.bucket, func() {})
	r.must(err)
	for i := range 4 {
		commitAll(t, []*Catalog{second, running}[i%2], addition(fmt.Sprint(i)))
	}
	wantFiles(t, second, 4)

	o := r.options()
	o.Log.Address, o.Log.Node = "third endpoint", "a" // A node does not wait for its own previous run.
	_, err = r.open(r.database, o)
	r.must(err)
}

// A database that returns from a mistaken move loads a checkpoint, and repeats entries that are older than its marks.
func TestReturningKeepsMarkedChanges(t *testing.T) {
	ctx := t.Context()
	r, c := newLogRig(t, sqlitePath(t))
	r.clock.Add(1)
	r.must(setAccess(ctx, c, "token/a", "old"))
	r.bucket.down.Store(true)
	r.must(setAccess(ctx, c, "token/a", "new"))
	r.must(c.Close())
	r.bucket.down.Store(false)

	o := r.options()
	o.Log.Bucket, o.Log.Address = &memoryBucket{objects: map[string][]byte{}}, "wrong"
	c, err := r.open(r.database, o)
	r.must(err)
	r.must(c.Close())

	access, err := r.node().Access(ctx, -1)
	r.must(err)
	if got := access.Notes["token/a"]; got != "new" {
		t.Errorf("the token is %q, want the change that was made during the outage", got)
	}
}

func TestCopyDoesNotSilentlyWin(t *testing.T) {
	r, _ := newLogRig(t, sqlitePath(t))
	as := func(writer string) Options {
		o := r.options()
		o.Shared, o.Log.Self = false, writer
		return o
	}
	staging := sqlitePath(t)
	r.revert(r.plain(staging), r.image(r.plain(r.database)))
	c, err := r.open(staging, as("staging"))
	r.must(err)
	commitAll(t, c, deleteEdit("billing"))
	before := r.position(r.plain(r.database))
	_, err = r.open(r.database, as("production"))
	wantRefusal(t, err, ErrWrongHistory, `run "herringbone catalog rebuild"`)
	wantRefusal(t, err, ErrWrongHistory, `run "herringbone catalog claim --abandon-commits"`)
	if now := r.position(r.plain(r.database)); now.Log.ID != before.Log.ID {
		t.Fatal("the refusal has changed the database")
	}
	o := as("production")
	o.Log.Confirmed = true
	c, err = r.open(r.database, o)
	r.must(err)
	if c.Snapshot().TombstonesState().Live != 1 {
		t.Error("the rebuild has not applied the copy's delete")
	}
}

// After a reboot, a node serves queries from a full bucket, and notices later that a copy has continued the log.
func TestFullBucketAfterReboot(t *testing.T) {
	ctx := t.Context()
	r, original := newLogRig(t, sqlitePath(t))
	commitAll(t, original, addition("a"))
	rebooted, o := sqlitePath(t), r.options()
	r.revert(r.plain(rebooted), r.image(original))
	r.bucket.full.Store(true)
	_, err := r.open(rebooted, o)
	wantRefusal(t, err, ErrUnavailable, errInjected.Error()) // A command does not continue.
	o.Later = true
	c, err := r.open(rebooted, o)
	r.must(err)
	r.must(errors.Join(c.Current(ctx), c.LogUnread(), c.Away()))
	wantFiles(t, c, 1)
	_, err = c.Commit(ctx, addition("b"))
	wantRefusal(t, err, ErrUnavailable, errInjected.Error())

	r.bucket.full.Store(false)
	commitAll(t, original, addition("b"))
	r.bucket.full.Store(true)
	_, err = c.ConfirmLog(ctx)
	wantRefusal(t, err, ErrUnavailable, errInjected.Error())
	if r.must(c.Current(ctx)); c.Snapshot().Len() != 2 {
		t.Errorf("queries see %d files", c.Snapshot().Len())
	}
}

// After a stale listing, version 0.5.0 staged an epoch at a number that exists.
func TestSupersededEntryIsDiscarded(t *testing.T) {
	ctx := t.Context()
	r, c := newLogRig(t, sqlitePath(t))
	commitAll(t, c, addition("a"))
	if err := c.journal.ForTests().StartEpochAfterStaleListing(ctx); !errors.Is(err, journal.ErrSuperseded) {
		t.Fatal(err)
	}
	commitAll(t, c, addition("b"))
	r.database = sqlitePath(t)
	wantFiles(t, r.node(), 2)
}

func TestRequestsPerCommit(t *testing.T) {
	r, a := newLogRig(t, sqlitePath(t))
	b := r.node()
	requests := func(c *Catalog) int64 {
		before := r.bucket.requests.Load()
		commitAll(t, c, addition(strings.ToUpper(randomID())))
		return r.bucket.requests.Load() - before
	}
	requests(b) // It probes conditional writes.
	if got := []int64{requests(a), requests(a), requests(b)}; got[0] != 2 || got[1] != 2 || got[2] != 2 {
		t.Errorf("busy nodes made %v requests, want an upload and a listing each", got)
	}
	r.clock.Add(journal.SightingAge.Milliseconds())
	if got := requests(a); got != 4 {
		t.Errorf("an idle node made %d requests, want a lookup and a download of the last entry too", got)
	}
}

// TestIdleRequests measures the figures in the manual.
func TestIdleRequests(t *testing.T) {
	for _, tt := range []struct {
		shared      bool
		least, most int64
	}{{false, 43_200, 47_000}, {true, 86_400, 89_000}} {
		synctest.Test(t, func(t *testing.T) {
			r := &logRig{t: t, bucket: &memoryBucket{objects: map[string][]byte{}}}
			o := r.options()
			o.Shared, o.Now, o.Log.Interval = tt.shared, nil, 0
			if tt.shared { // The clock of SQLite is not simulated.
				o.Now = time.Now
			}
			c, err := r.open(sqlitePath(t), o)
			r.must(err)
			r.must(c.RaiseFormat(t.Context(), journal.LogFormat))
			ctx, stop := context.WithCancel(t.Context())
			done, before := make(chan error), r.bucket.requests.Load()
			go func() { done <- c.RunLog(ctx, func() bool { return true }) }()
			time.Sleep(time.Hour + time.Second)
			perDay := 24 * (r.bucket.requests.Load() - before)
			stop()
			r.must(<-done)
			if t.Logf("shared: %t, %d requests per day", tt.shared, perDay); perDay < tt.least || perDay > tt.most {
				t.Errorf("an idle node makes %d requests per day (shared database: %t)", perDay, tt.shared)
			}
		})
	}
}
