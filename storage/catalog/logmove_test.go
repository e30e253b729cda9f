package catalog

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/catalog/db"
)

// TestLogBranchModel copies databases and buckets, and uses them in any combination. Neither may lose a commit, unless an
// administrator has abandoned it with a claim or a migration. The store has no files, so only the log can refuse a bucket.
func TestLogBranchModel(t *testing.T) {
	for i := range tier.Size[uint64](1, 6, 15) {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			rig, first := newLogRig(t, sqlitePath(t))
			m := &branchModel{logRig: rig, abandoned: map[string]bool{}, buckets: []*branchBucket{{memoryBucket: rig.bucket, address: "home"}}}
			m.databases = [][]db.TableChanges{rig.image(first)}
			m.must(first.Close())
			rng := rand.New(rand.NewPCG(seed.For(t), i))
			for step := range 40 {
				m.step(rng, fmt.Sprint(step))
			}
		})
	}
}

type branchBucket struct {
	*memoryBucket
	address string
	commits map[string]string
	writer  int // The database that wrote the end of its log.
}

type branchModel struct {
	*logRig
	databases [][]db.TableChanges
	buckets   []*branchBucket
	abandoned map[string]bool
}

func (m *branchModel) commits(c *Catalog) map[string]string {
	a, err := c.Access(m.t.Context(), -1)
	m.must(err)
	return a.Notes
}

func (m *branchModel) wantKept(where string, before, after map[string]string) {
	for name := range before {
		if after[name] == "" && !m.abandoned[name] {
			m.t.Fatalf("the %s has lost commit %s", where, name)
		}
	}
}

func (m *branchModel) step(rng *rand.Rand, name string) {
	ctx, b, action := m.t.Context(), m.buckets[rng.IntN(len(m.buckets))], rng.IntN(10)
	d := []int{b.writer, rng.IntN(len(m.databases))}[rng.IntN(2)]
	if rng.IntN(6) == 0 {
		m.t.Logf("copy database %d", d)
		m.databases, d = append(m.databases, m.databases[d]), len(m.databases)
	}
	if rng.IntN(4) == 0 && len(m.buckets) < 5 {
		fresh := &branchBucket{memoryBucket: &memoryBucket{objects: map[string][]byte{}}, address: "bucket" + name}
		if rng.IntN(2) == 0 {
			m.t.Logf("copy %s", b.address)
			fresh.objects, fresh.commits = maps.Clone(b.objects), b.commits
		}
		m.buckets, b = append(m.buckets, fresh), fresh
	}
	o, offline := m.options(), m.plain(m.database)
	o.Log.Bucket, o.Log.Address = b.memoryBucket, b.address
	m.revert(offline, m.databases[d])
	before := m.commits(offline)
	if action == 0 && offline.ClaimLog(ctx, *o.Log, func() error { return offline.StartEpoch(ctx) }) == nil || action == 1 && offline.InviteLog(ctx, *o.Log) == nil {
		for commit := range b.commits {
			m.abandoned[commit] = m.abandoned[commit] || before[commit] == ""
		}
	}
	c, err := m.open(m.database, o)
	if m.t.Logf("%s: action %d with database %d and %s: %v", name, action, d, b.address, err); err == nil {
		if rng.IntN(3) > 0 {
			m.must(setAccess(ctx, c, name, "committed"))
		}
		m.wantKept("bucket", b.commits, m.commits(c))
		b.commits, b.writer = m.commits(c), d
		m.must(c.Close())
	} else if !errors.Is(err, ErrWrongHistory) {
		m.t.Fatal(err)
	}
	m.wantKept("database", before, m.commits(offline))
	m.databases[d] = m.image(offline)
	m.must(offline.Close())
}

func TestLogDoesNotStartWithoutTheFiles(t *testing.T) {
	for _, upgraded := range []bool{false, true} {
		r, c := newLogRig(t, sqlitePath(t))
		commitAll(t, c, addition("a"))
		if c = r.plain(r.database); upgraded {
			r.must(c.journal.ForTests().DetachLog(t.Context()))
			r.seen = Position{}
		}
		r.bucket = &memoryBucket{objects: map[string][]byte{}}
		_, err := r.open(r.database, r.options())
		wantRefusal(t, err, ErrWrongBucket, "none of the catalog's files")
		o, prepare := *r.options().Log, func() error { return c.StartEpoch(t.Context()) }
		wantRefusal(t, c.ClaimLog(t.Context(), o, prepare), ErrWrongBucket, "--allow-missing-files")
		o.AllowMissing = true
		r.must(c.ClaimLog(t.Context(), o, prepare))
		wantFiles(t, r.node(), 1)
	}
}

func TestRebuildRefusesTheBucketThatTheStoreLeft(t *testing.T) {
	r, c := newLogRig(t, sqlitePath(t))
	commitAll(t, c, addition("a"))
	o := r.options()
	o.Log.Bucket, o.Log.Address = &memoryBucket{objects: map[string][]byte{}}, "the new bucket"
	r.must(r.plain(r.database).InviteLog(t.Context(), *o.Log))
	c, err := r.open(r.database, o)
	r.must(err)
	r.seen = r.position(c)
	o = r.options()
	o.Log.Confirmed = true
	_, err = r.open(sqlitePath(t), o)
	wantRefusal(t, err, ErrWrongBucket, "to the new bucket")
}

func TestACopyIsNoOtherBucket(t *testing.T) {
	r, c := newLogRig(t, sqlitePath(t))
	for want, objects := range map[string]map[string][]byte{"": maps.Clone(r.bucket.objects), "home": {}} {
		if got, err := c.OtherBucket(t.Context(), LogOptions{Address: "elsewhere", Bucket: &memoryBucket{objects: objects}}); got != want || err != nil {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
}

func TestMigrationRefusesTheBucketOfATrial(t *testing.T) {
	r, c := newLogRig(t, sqlitePath(t))
	commitAll(t, c, addition("a"))
	database, o := sqlitePath(t), r.options()
	trial := r.plain(database)
	r.revert(trial, r.image(c))
	o.Log.Bucket = &memoryBucket{objects: maps.Clone(r.bucket.objects)} // A copy of the data directory has the same address.
	r.must(trial.ClaimLog(t.Context(), *o.Log, nil))
	o.Log.Bucket, o.Log.Address = &memoryBucket{objects: map[string][]byte{}}, "the new bucket"
	r.must(trial.InviteLog(t.Context(), *o.Log))
	_, err := r.open(database, o)
	r.must(err)
	r.must(trial.InviteLog(t.Context(), *o.Log)) // A migration can be repeated.
	commitAll(t, c, addition("b"))
	wantRefusal(t, r.plain(r.database).InviteLog(t.Context(), *o.Log), ErrWrongBucket, "empty bucket or prefix")
	_, err = r.open(r.database, o)
	wantRefusal(t, err, ErrWrongBucket, "has other commits")
	wantFiles(t, r.node(), 2)
}
