package catalog

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/journal"
	"herringbone/storage/catalog/logstore"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/storagetest"
)

func wantRefusal(t testing.TB, err, class error, text string) {
	t.Helper()
	if !errors.Is(err, class) || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want %q (%v)", err, text, class)
	}
}

func TestWritesCannotBypassLog(t *testing.T) {
	r, c := newLogRig(t, sqlitePath(t))
	if c.journal.Write(t.Context(), db.NotLogged, func(tx *transaction) error { _, err := tx.Exec(t.Context(), `DELETE FROM files`); return err }) == nil {
		t.Error("a transaction bypassed the log")
	}
	_, err := r.plain(r.database).Commit(t.Context(), addition("a"))
	wantRefusal(t, err, manifest.ErrUnchanged, "without its bucket")
}

func TestCloneNeverBecomesSecondWriter(t *testing.T) {
	for _, behind := range []bool{false, true} {
		r, original := newLogRig(t, sqlitePath(t))
		path := sqlitePath(t)
		r.revert(r.plain(path), r.image(original))
		if behind {
			commitAll(t, original, deleteEdit("later"))
		}
		answer := &putHook{prefix: logstore.EntryPrefix}
		answer.run = func(put func() error) error {
			defer r.bucket.onPut.Store(answer)
			return errors.Join(put(), original.journal.ForTests().Poll(t.Context(), true))
		}
		r.bucket.onPut.Store(answer)
		_, err := r.open(path, r.options())
		r.bucket.onPut.Store(nil)
		wantRefusal(t, err, ErrWrongHistory, "is in use")
		commitAll(t, original, r.upload(addition("a")))

		o := r.options() // From now on, the original does not respond.
		_, err = r.open(path, o)
		wantRefusal(t, err, ErrWrongHistory, "is in use")
		o.Log.Confirmed = true
		clone, err := r.open(path, o)
		r.must(err)
		for i := range 3 { // Trimming frees the original's next number.
			commitAll(t, clone, addition(fmt.Sprint(i)))
			r.must(r.checkpoint(clone))
		}
		_, err = original.Commit(t.Context(), addition("stale"))
		wantRefusal(t, err, ErrUnavailable, "has taken over")
		wantRefusal(t, original.Current(t.Context()), ErrWrongHistory, "has taken over")
		wantFiles(t, r.node(), 4)
	}
}

func TestLateUploadIsNotAnotherWriter(t *testing.T) {
	r, c := newLogRig(t, sqlitePath(t))
	r.bucket.onPut.Store(&putHook{logstore.EntryPrefix, func(late func() error) error {
		r.bucket.onPut.Store(&putHook{logstore.EntryPrefix, func(challenge func() error) error { return errors.Join(challenge(), late()) }})
		return errInjected
	}})
	_, err := c.Commit(t.Context(), addition("a"))
	wantRefusal(t, err, ErrUnavailable, "may still take effect")
	r.database = sqlitePath(t)
	wantFiles(t, r.node(), 1)
}

func TestLogMoves(t *testing.T) {
	ctx := t.Context()
	r, c := newLogRig(t, sqlitePath(t))
	buckets := map[string]*memoryBucket{"home": r.bucket}
	at := func(address string) Options {
		if buckets[address] == nil {
			buckets[address] = &memoryBucket{objects: map[string][]byte{}}
		}
		o := r.options()
		o.Log.Bucket, o.Log.Address = buckets[address], address
		return o
	}
	start := func(address string) {
		t.Helper()
		var err error
		c, err = r.open(r.database, at(address))
		r.must(err)
		r.must(setAccess(ctx, c, randomID(), address))
	}
	refused := func(address, text string) {
		t.Helper()
		_, err := r.open(r.database, at(address))
		wantRefusal(t, err, ErrWrongBucket, text)
	}
	for _, address := range []string{"home", "second", "home", "third", "home"} { // A store without files can switch.
		start(address)
	}
	young := r.image(c)
	commitAll(t, c, addition("a"))
	refused("empty", "in home")
	refused("second", "in home")

	buckets["copy"] = &memoryBucket{objects: maps.Clone(r.bucket.objects)}
	start("copy")
	refused("home", "in copy")
	buckets["files"] = &memoryBucket{objects: map[string][]byte{all(c.Snapshot())[0].Name: {0}}}
	start("files")
	r.must(r.plain(r.database).InviteLog(ctx, *at("home").Log))
	start("home")
	want := r.durable(c)
	if a, err := c.Access(ctx, -1); err != nil || len(a.Notes) != 8 {
		t.Fatalf("got %v, %v", a.Notes, err)
	}

	r.revert(c, young) // A stale database that commits in another bucket must not replace the log.
	start("fork")
	r.seen = r.position(c)
	refused("home", "has other commits")
	wantRefusal(t, r.plain(r.database).InviteLog(ctx, *at("home").Log), ErrWrongBucket, "has other commits")
	o := at("home")
	o.Log.Confirmed = true
	_, err := r.open(sqlitePath(t), o)
	wantRefusal(t, err, ErrLogBehind, "--salvage") // The file was never uploaded to this bucket.
	r.upload(addition("a"))
	c, err = r.open(sqlitePath(t), o)
	if r.must(err); !slices.Equal(r.durable(c), want) {
		t.Error("the rebuilt catalog differs")
	}
}

// A dump from before the log records no bucket. Claiming another one must not pass for a rollback.
func TestClaimOfWrongBucketBeforeLog(t *testing.T) {
	r, c := newLogRig(t, sqlitePath(t))
	dump := r.image(c)
	commitAll(t, c, addition("a"))
	r.revert(c, dump)
	c = r.plain(r.database)
	r.must(c.journal.ForTests().DetachLog(t.Context()))
	r.must(c.ClaimLog(t.Context(), LogOptions{Address: "wrong", Bucket: &memoryBucket{objects: map[string][]byte{}}}, func() error { return c.StartEpoch(t.Context()) }))
	wantFiles(t, r.node(), 1)
}

func TestNewDiskWaitsForRecovery(t *testing.T) {
	ctx := t.Context()
	r, original := newLogRig(t, sqlitePath(t))
	commitAll(t, original, addition("a"))
	waiting := func() *Catalog {
		o := r.options()
		r.database, o.Later, o.Log.Seen = sqlitePath(t), true, Position{}
		c, err := r.open(r.database, o)
		r.must(err)
		wantRefusal(t, c.Away(), ErrUnavailable, "waiting for another node")
		_, err = c.Access(ctx, -1) // The empty database would turn authentication off.
		wantRefusal(t, err, ErrUnavailable, "behind")
		return c
	}
	stranger := waiting()
	for _, class := range []error{ErrUnavailable, ErrWrongHistory} { // The store answers from another database.
		r.must(original.journal.ForTests().Poll(ctx, true))
		wantRefusal(t, stranger.start(ctx), class, "catalog rebuild")
	}
	c := waiting()
	r.node()
	r.must(c.Await(ctx))
	wantFiles(t, c, 1)
}

func TestRevivedRowsEnterNoCheckpoint(t *testing.T) {
	for _, statement := range []string{`INSERT INTO access VALUES ('token', 'revoked')`, `INSERT INTO rule_groups VALUES ('t', 'n', 'deleted', '')`, `UPDATE files SET deleted_at = 0`} {
		r, c := newLogRig(t, sqlitePath(t))
		commitAll(t, c, addition("a"))
		commitAll(t, c, Edit{Token: "b", Remove: []string{all(c.Snapshot())[0].ID}})
		_, err := writePool(c).Exec(statement)
		r.must(err)
		wantRefusal(t, r.checkpoint(c), series.ErrCorrupt, "expected 0")
	}
}

func TestRestoreUnderRunningNode(t *testing.T) {
	ctx, server, dump := t.Context(), storagetest.SharedPostgres(t), filepath.Join(t.TempDir(), "dump")
	r, c := newLogRig(t, server.Database())
	run := func(program string, args ...string) error {
		if out, err := exec.CommandContext(ctx, program, append(args, "--dbname="+r.database)...).CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	}
	set := func(token string, groups ...RuleGroup) {
		r.must(setAccess(ctx, c, "token", token))
		r.must(c.ChangeRuleGroups(ctx, "t", func([]RuleGroup) ([]RuleGroup, error) { return groups, nil }))
	}
	set("valid", RuleGroup{"t", "n", "g", "rules"})
	r.must(run("pg_dump", "--format=custom", "--file="+dump))
	set("")
	want := r.durable(c)
	check := func() {
		t.Helper()
		_, err := c.SyncLog(ctx)
		if r.must(err); !slices.Equal(r.durable(c), want) {
			t.Fatalf("got %v, want %v", r.durable(c), want)
		}
	}
	drop := func() { r.must(server.Exec(nameOf(r.database), `DROP SCHEMA public CASCADE; CREATE SCHEMA public`)) }

	drop() // The node is faster.
	check()
	if err := run("pg_restore", dump); !strings.Contains(fmt.Sprint(err), "already contains a Herringbone catalog") {
		t.Errorf("got %v", err)
	}
	check()

	drop() // The restore is faster.
	for _, section := range []string{"pre-data", "data"} {
		r.must(run("pg_restore", "--section="+section, dump))
		_, err := c.SyncLog(ctx)
		wantRefusal(t, err, ErrUnavailable, "partly restored")
	}
	r.must(run("pg_restore", "--section=post-data", dump))
	check()
	r.must(run("pg_restore", "--clean", dump))
	check()

	drop() // The schema is restored first.
	r.must(run("pg_restore", "--schema-only", dump))
	r.must(run("pg_restore", "--data-only", dump))
	check()
	if err := run("pg_restore", "--data-only", dump); !strings.Contains(fmt.Sprint(err), "already contains a Herringbone catalog") {
		t.Errorf("got %v", err)
	}

	drop() // A starting node has only created the tables.
	r.must(c.journal.ForTests().Database().Migrate(ctx))
	_ = run("pg_restore", dump) // It fails for some tables.
	_, err := c.SyncLog(ctx)
	wantRefusal(t, err, ErrUnavailable, "partly restored")
}

func TestNewDisksNeedConfirmation(t *testing.T) {
	r, c := newLogRig(t, sqlitePath(t))
	e := addition("a")
	e.Add[0].MaxName = "z\xff"
	commitAll(t, c, r.upload(e))
	path, o := sqlitePath(t), r.options()
	o.Log.Seen = Position{}
	_, err := r.open(path, o)
	wantRefusal(t, err, ErrWrongHistory, "catalog rebuild")
	o.Log.Confirmed = true
	c, err = r.open(path, o)
	r.must(err)
	wantFiles(t, c, 1)
}

func TestHangingUploadBlocksNobodyElse(t *testing.T) {
	ctx := t.Context()
	r, c := newLogRig(t, sqlitePath(t))
	other := r.node()
	r.bucket.onPut.Store(&putHook{logstore.EntryPrefix, func(put func() error) error {
		l, err := c.Acquire(ctx, "node/a", "a", time.Minute)
		if err == nil {
			_, err = c.Renew(ctx, l, time.Minute)
		}
		if err := errors.Join(err, other.Refresh(ctx)); err != nil || other.Snapshot().Len() > 0 {
			t.Errorf("during the upload: %d files, %v", other.Snapshot().Len(), err)
		}
		if _, err := other.Commit(ctx, addition("b")); err != nil {
			t.Error(err)
		}
		return put()
	}})
	commitAll(t, c, addition("a"))
	wantFiles(t, c, 2)
}

func TestConflictIsFinalDespiteLateUpload(t *testing.T) {
	r, c := newLogRig(t, sqlitePath(t))
	image := r.image(c)
	l, err := c.Acquire(t.Context(), "compactor/a", "a", time.Hour)
	r.must(err)
	r.bucket.onPut.Store(&putHook{logstore.EntryPrefix, func(func() error) error { return errInjected }})
	if _, err = c.Commit(UnderLease(t.Context(), l), addition("a")); err == nil || errors.Is(err, manifest.ErrUnchanged) {
		t.Fatalf("got %v, want an unknown outcome", err)
	}
	r.bucket.onPut.Store(&putHook{"", func(func() error) error { return errInjected }})
	_, err = c.ConfirmLog(t.Context()) // Garbage collection does not need the upload.
	r.must(err)
	r.bucket.onPut.Store(nil)
	r.revert(c, image) // It loses the lease and the staged entry.
	_, err = c.Commit(UnderLease(t.Context(), l), addition("a"))
	r.must(err)
	_, err = c.Renew(t.Context(), l, time.Hour)
	r.must(err)
}

func TestRevocationSurvivesInEitherOrder(t *testing.T) {
	ctx := t.Context()
	r, c := newLogRig(t, sqlitePath(t))
	r.must(errors.Join(setAccess(ctx, c, "a", "1"), setAccess(ctx, c, "b", "1")))
	image := r.image(c)
	r.must(errors.Join(setAccess(ctx, c, "a", ""), setAccess(ctx, c, "b", "2")))
	r.revert(c, image)
	command := r.plain(r.database)
	r.must(errors.Join(setAccess(ctx, command, "a", "3"), setAccess(ctx, command, "b", ""), setAccess(ctx, command, "c", "3")))
	for range 2 {
		got, err := c.Access(ctx, -1)
		if err != nil || !maps.Equal(got.Notes, map[string]string{"c": "3"}) {
			t.Fatalf("got %v, %v", got.Notes, err)
		}
		r.must(c.journal.ForTests().Poll(ctx, true))
		r.revert(c, image)
	}
}

func TestRevocationSurvivesCheckpoint(t *testing.T) {
	r, c := newLogRig(t, sqlitePath(t))
	r.must(setAccess(t.Context(), c, "a", "1"))
	image := r.image(c)
	for i := range 3 {
		commitAll(t, c, addition(fmt.Sprint(i)))
		r.must(r.checkpoint(c))
	}
	r.revert(c, image)
	r.clock.Add(1)
	r.must(setAccess(t.Context(), r.plain(r.database), "a", ""))
	if got, err := c.Access(t.Context(), -1); err != nil || len(got.Notes) > 0 {
		t.Errorf("got %v, %v", got.Notes, err)
	}
}

func TestInterruptedStartOfLog(t *testing.T) {
	r, c := newLogRig(t, sqlitePath(t))
	clear(r.bucket.objects)
	r.must(c.journal.ForTests().DetachLog(t.Context()))
	r.seen = Position{}
	for _, interrupted := range []bool{true, true, false} {
		image := r.image(c)
		r.database = sqlitePath(t) // It has another fingerprint, as after a reboot.
		if r.revert(r.plain(r.database), image); interrupted {
			r.bucket.onPut.Store(&putHook{logstore.EntryPrefix, func(func() error) error { return errInjected }})
		}
		if c = r.node(); c.Logged() == interrupted {
			t.Fatalf("interrupted: %v, logged: %v", interrupted, c.Logged())
		}
	}
}

// A delete must still wait for a stopped node outside a cluster, or that node would flush the deleted samples later.
// listHook calls afterEntries after each listing of the log entries.
type listHook struct {
	bucket.Bucket
	afterEntries func() error
}

func (b listHook) List(ctx context.Context, prefix string, fn func(bucket.Info) error) error {
	err := b.Bucket.List(ctx, prefix, fn)
	if prefix == logstore.EntryPrefix {
		err = errors.Join(err, b.afterEntries())
	}
	return err
}

// The first checkpoint arrives just after a second node, which uses another endpoint of the bucket, has found no log.
func TestSecondNodeDuringStartOfLog(t *testing.T) {
	r := &logRig{t: t, bucket: &memoryBucket{objects: map[string][]byte{}}, database: sqlitePath(t)}
	first := r.node()
	var second *Catalog
	r.bucket.onPut.Store(&putHook{logstore.CopyPrefix, func(put func() error) (err error) {
		o := r.options()
		o.Log.Bucket, o.Log.Address = listHook{r.bucket, sync.OnceValue(put)}, "another endpoint"
		second, err = r.open(r.database, o)
		r.must(err)
		return nil
	}})
	r.must(first.RaiseFormat(t.Context(), journal.LogFormat))
	commit(t, first, Edit{Token: "first"})
	commit(t, second, Edit{Token: "second"})
}

func TestNodesWithUnflushedSamplesAreRecovered(t *testing.T) {
	r, c := newLogRig(t, sqlitePath(t))
	for _, name := range []string{"node/in-checkpoint", "node/in-entry"} {
		r.must(r.checkpoint(c))
		l, err := c.Acquire(t.Context(), name, name, 0)
		r.must(errors.Join(err, c.DescribeNode(t.Context(), l, WALState{Unflushed: true}), c.journal.ForTests().Poll(t.Context(), true)))
	}
	r.database = sqlitePath(t)
	c = r.node()
	if r.must(c.Current(t.Context())); len(c.Holders()) != 2 {
		t.Errorf("got %v", c.Holders())
	}
}

func TestCorruptEntry(t *testing.T) {
	r, c := newLogRig(t, sqlitePath(t))
	commitAll(t, c, addition("a"), addition("b"))
	corrupt := func(back int64) string {
		name := logstore.EntryName(r.position(c).Log.Seq - back)
		r.bucket.objects[name][30] ^= 1
		return name
	}
	name := corrupt(1)
	_, err := r.open(sqlitePath(t), r.options())
	wantRefusal(t, err, ErrUnavailable, name)
	corrupt(0)
	_, err = c.SyncLog(t.Context()) // The database replaces both.
	r.must(err)
	r.database = sqlitePath(t)
	wantFiles(t, r.node(), 2)
}

func TestStartWithoutBucket(t *testing.T) {
	ctx := t.Context()
	r, c := newLogRig(t, sqlitePath(t))
	r.bucket.overwrites = true
	image := r.image(c)
	commitAll(t, c, addition("a"))
	o, latest := r.options(), r.position(c)
	r.revert(c, image)
	o.Later = true
	r.bucket.down.Store(true)
	c, err := r.open(r.database, o)
	r.must(err)
	r.must(errors.Join(c.Current(ctx), c.AwaitDatabase(ctx), historyUses["export"](t, c))) // Queries and backups continue.
	wantRefusal(t, c.LogUnread(), ErrUnavailable, errInjected.Error())
	wantRefusal(t, c.CatchUp(ctx), ErrUnavailable, errInjected.Error())
	_, err = c.ConfirmLog(ctx)
	wantRefusal(t, err, ErrUnavailable, errInjected.Error())

	o.Log.Seen = latest // This node knows that the database is behind.
	informed, err := r.open(r.database, o)
	r.must(err)
	_, err = informed.WALPosition(ctx, "n")
	wantRefusal(t, err, ErrUnavailable, errInjected.Error())
	wantRefusal(t, informed.Current(ctx), ErrUnavailable, errInjected.Error())

	r.bucket.down.Store(false)
	_, err = c.Commit(ctx, addition("planned without the log"))
	wantRefusal(t, err, manifest.ErrUnchanged, "try again")
	if c.Provisional() || c.Snapshot().Len() != 1 {
		t.Fatalf("the node has %d files, and has not caught up", c.Snapshot().Len())
	}

	other := r.node() // Without conditional writes, it must look before it writes.
	image = r.image(c)
	commitAll(t, c, addition("b"))
	r.revert(c, image)
	commitAll(t, other, addition("c"))
	wantFiles(t, c, 3)
}

func TestLostLog(t *testing.T) {
	r, c := newLogRig(t, sqlitePath(t))
	image := r.image(c)
	commitAll(t, c, deleteEdit("a"))
	clear(r.bucket.objects)
	commitAll(t, c, deleteEdit("b"))
	r.revert(c, image)
	if r.must(c.Refresh(t.Context())); c.Snapshot().TombstonesState().Live != 2 {
		t.Error("the log was not started again")
	}
	clear(r.bucket.objects)
	r.revert(c, image)
	wantRefusal(t, c.Refresh(t.Context()), ErrWrongHistory, "stale")
}

// After a rollback, an earlier release continues from a dump. The next upgrade must not replace its work with the old log.
func TestUpgradeAfterRollback(t *testing.T) {
	ctx := t.Context()
	r, c := newLogRig(t, sqlitePath(t))
	dump := r.image(c)
	commitAll(t, c, addition("abandoned"))
	r.revert(c, dump)
	old := r.plain(r.database)
	r.must(old.journal.ForTests().DetachLog(ctx))
	commitAll(t, old, addition("a"), addition("b"))
	r.bucket.objects[all(old.Snapshot())[0].Name] = []byte{0}
	_, err := r.open(r.database, r.options())
	wantRefusal(t, err, ErrWrongHistory, "has commits that the log")
	wantRefusal(t, err, ErrWrongHistory, "An empty database would lose")

	own := owner.New(owner.Options{Catalog: old, Bucket: r.bucket})
	r.must(errors.Join(own.Adopt(ctx), old.StartEpoch(ctx), old.CheckLog(ctx, r.bucket)))
	catalogtest.SaveCopy(t, old, r.bucket)
	if logged, err := HasLog(ctx, r.bucket); logged || err != nil {
		t.Errorf("the abandoned log is still in use: %v", err)
	}
	wantFiles(t, r.node(), 2)
	r.database = sqlitePath(t)
	wantFiles(t, r.node(), 2)
}

func TestErasureLeavesNoNames(t *testing.T) {
	r, c := newLogRig(t, sqlitePath(t))
	commitAll(t, c, Edit{Token: "a", Tables: []Table{{Tenant: "t", Metric: "confidential"}}})
	r.must(r.checkpoint(c))
	commitAll(t, c, Edit{Token: "b", Erase: &Erasure{Tenant: "t", Request: "r"}})
	z, err := zstd.NewReader(nil)
	r.must(err)
	defer z.Close()
	for _, want := range []int{3, 0} {
		found := 0
		for _, content := range r.bucket.objects {
			text, _ := z.DecodeAll(content, nil) // Marks are not compressed.
			found += strings.Count(string(text), "confidential")
		}
		if found != want {
			t.Errorf("the bucket has the name %d times, want %d", found, want)
		}
		r.must(c.MaintainLog(t.Context()))
	}
}

// TestConcurrentCommitsDuringFailover uses a real second database, and then an empty one.
func TestConcurrentCommitsDuringFailover(t *testing.T) {
	server := storagetest.SharedPostgres(t)
	r, a := newLogRig(t, server.Database())
	b := r.node()
	round := func(name string) {
		var all sync.WaitGroup
		for i := range 20 {
			all.Go(func() {
				e := addition(fmt.Sprint(name, i))
				if i >= 10 {
					e.Remove = []string{"missing"}
				}
				if _, err := []*Catalog{a, b}[i%2].Commit(t.Context(), e); i < 10 && err != nil || i >= 10 && !errors.Is(err, manifest.ErrConflict) {
					t.Errorf("%s: %v", e.Token, err)
				}
			})
		}
		all.Wait()
	}
	failover(t, server, r.database, func() { round("lost") })
	round("after")
	r.must(server.Exec(nameOf(r.database), `DROP SCHEMA public CASCADE; CREATE SCHEMA public; CREATE TABLE access ()`))
	wantRefusal(t, a.Refresh(t.Context()), ErrUnavailable, "partly restored")
	r.must(server.Exec(nameOf(r.database), `DROP TABLE access`))
	commitAll(t, a, addition("last"))
	wantFiles(t, b, 21)
}

var logDatabases = map[string]func(testing.TB) string{"sqlite": sqlitePath, "postgres": storagetest.Database}

// BenchmarkLogCommit commits with 50 ms of latency per request to the bucket.
func BenchmarkLogCommit(b *testing.B) {
	for name, database := range logDatabases {
		for _, writers := range []int{1, 32} {
			b.Run(fmt.Sprintf("%s/writers=%d", name, writers), func(b *testing.B) {
				r, c := newLogRig(b, database(b))
				r.bucket.latency = 50 * time.Millisecond
				var n atomic.Int64
				for b.Loop() {
					var all sync.WaitGroup
					for range writers {
						all.Go(func() {
							for range 20 {
								if _, err := c.Commit(b.Context(), addition(fmt.Sprint(n.Add(1)))); err != nil {
									b.Error(err)
								}
							}
						})
					}
					all.Wait()
				}
				b.ReportMetric(float64(n.Load())/b.Elapsed().Seconds(), "commits/s")
			})
		}
	}
}

// BenchmarkLogRecovery opens an empty database, with 100 entries after the checkpoint and the same latency. It omits the
// 6 seconds that a starting node waits for another writer.
func BenchmarkLogRecovery(b *testing.B) {
	for _, files := range []int{10_000, 100_000} {
		r, c := newLogRig(b, sqlitePath(b))
		for n := 0; n < files+100; {
			e := Edit{Token: fmt.Sprint(n)}
			for ; len(e.Add) == 0 || len(e.Add) < 1000 && n < files; n++ {
				e.Add = append(e.Add, file(randomID(), int64(n%365)))
			}
			_, err := c.Commit(b.Context(), e)
			if r.must(err); n == files {
				r.must(r.checkpoint(c))
			}
		}
		r.bucket.latency = 50 * time.Millisecond
		for name, database := range logDatabases {
			b.Run(fmt.Sprintf("%s/files=%d", name, files), func(b *testing.B) {
				o := r.options()
				o.Log.Alone = true
				for b.Loop() {
					b.StopTimer()
					empty := database(b)
					b.StartTimer()
					if c, err := r.open(empty, o); err != nil || c.Snapshot().Len() != files+100 {
						b.Fatalf("the catalog was not recovered: %v", err)
					}
				}
			})
		}
	}
}
