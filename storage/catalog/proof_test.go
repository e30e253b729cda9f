package catalog

import (
	"errors"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/storage/catalog/logstore"
)

// proofRig has a writer, and a reader that can lose the database.
type proofRig struct {
	*logRig
	writer, reader *Catalog
	cut            atomic.Bool
	loadedAccess   atomic.Int64
}

func newProofRig(t *testing.T) *proofRig { return newProofRigOn(t, sqlitePath(t)) }

func newProofRigOn(t *testing.T, database string) *proofRig {
	r := &proofRig{}
	r.logRig, r.writer = newLogRig(t, database)
	o := r.options()
	o.Away = func() error {
		if r.cut.Load() {
			return errInjected
		}
		return nil
	}
	var err error
	r.reader, err = r.open(r.database, o)
	r.must(err)
	r.reader.AllowProofs(r.loadedAccess.Load)
	r.sync()
	return r
}

func (r *proofRig) sync() { r.must(r.reader.Current(r.t.Context())) }

func (r *proofRig) commit() {
	_, err := r.writer.TakeSlot(r.t.Context(), SlotPrefix+"0", "a")
	r.must(err)
}

func (r *proofRig) changeAccess() {
	r.must(setAccess(r.t.Context(), r.writer, "token/a", "{}"))
	r.sync()
}

func TestProofs(t *testing.T) {
	const changed = "has changed since"
	for _, tt := range []struct {
		name    string
		prepare func(*proofRig)
		want    string // Part of the error, or "" for none.
	}{
		{"no change", func(*proofRig) {}, ""},
		{"a commit that the reader has read", func(r *proofRig) { r.commit(); r.sync() }, ""},
		{"a checkpoint", func(r *proofRig) { r.must(r.checkpoint(r.writer)) }, ""},
		{"a missed commit", (*proofRig).commit, changed},
		{"a commit that is known but not in the snapshot", func(r *proofRig) { r.commit(); r.position(r.reader) }, changed},
		{"a trimmed commit after a late upload of the reader's entry", func(r *proofRig) {
			name := logstore.EntryName(r.writer.LogPosition().Seq)
			entry := r.bucket.objects[name]
			for range 3 {
				r.commit()
				r.must(r.checkpoint(r.writer))
			}
			r.bucket.objects[name] = entry
		}, changed},
		{"an epoch that skips the next number", func(r *proofRig) {
			p := r.writer.LogPosition()
			p.Epoch, p.Seq = p.Epoch+1, p.Seq+5
			r.bucket.objects[logstore.CheckpointName(p, 1)] = []byte("\n")
		}, changed},
		{"a restored bucket", func(r *proofRig) {
			earlier := maps.Clone(r.bucket.objects)
			r.commit()
			r.sync()
			r.restoreBucket(earlier)
		}, changed},
		{"no bucket", func(r *proofRig) { r.bucket.down.Store(true) }, "read the catalog log"},
		{"tokens that are not loaded", (*proofRig).changeAccess, "tokens or tenants"},
		{"tokens that are loaded", func(r *proofRig) {
			r.changeAccess()
			<-r.reader.AccessChanged()
			r.loadedAccess.Store(1)
		}, ""},
		{"a writer outside the cluster", func(r *proofRig) {
			lease, err := r.writer.Acquire(r.t.Context(), NodeLeasePrefix+"single", "disk", time.Minute)
			r.must(err)
			r.must(r.writer.DescribeNode(r.t.Context(), lease, WALState{Writable: true}))
			r.sync()
		}, "node single accepts writes"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				defer time.Sleep(time.Minute) // Abandoned checks of the database end.
				r := newProofRig(t)
				tt.prepare(r)
				r.cut.Store(true)
				for _, when := range []string{"at first", "once the outage is known"} {
					err := r.reader.CurrentForRead(t.Context())
					namesBothCauses := errors.Is(err, ErrUnavailable) && strings.Contains(err.Error(), tt.want)
					if tt.want == "" && err != nil || tt.want != "" && !namesBothCauses {
						t.Errorf("%s: got %v, want %q", when, err, tt.want)
					}
					if err := r.reader.Current(t.Context()); err == nil || !r.reader.Unavailable() {
						t.Errorf("%s: a change does not need the database: %v", when, err)
					}
				}
			})
		})
	}
}

func TestReadsDoNotUseTheLogWhileTheDatabaseResponds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newProofRig(t)
		before := r.bucket.requests.Load()
		r.must(r.reader.CurrentForRead(t.Context()))
		time.Sleep(time.Minute)
		if n := r.bucket.requests.Load() - before; n != 0 {
			t.Errorf("%d requests to the bucket", n)
		}
	})
}

func TestFailFastDoesNotContactADatabaseThatIsAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newProofRig(t)
		r.cut.Store(true)
		_ = r.reader.Current(t.Context())
		r.cut.Store(false)
		ctx := FailFast(t.Context())
		if _, err := r.reader.Position(ctx); !errors.Is(err, ErrUnavailable) {
			t.Errorf("got %v", err)
		}
		r.must(r.reader.CurrentForRead(ctx))
		r.sync()
		_, err := r.reader.Position(ctx)
		r.must(err)
	})
}

func TestAwaitLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newProofRig(t)
		r.bucket.full.Store(true)
		r.must(setAccess(t.Context(), r.writer, "token/a", "{}"))
		if r.writer.AwaitLogged(t.Context()) == nil {
			t.Error("a change counts as logged although the bucket rejects writes")
		}
		r.bucket.full.Store(false)
		r.must(r.writer.AwaitLogged(t.Context()))
		if err := r.reader.ProveCurrent(t.Context()); !errors.Is(err, errLogHasChanged) {
			t.Errorf("after the change was logged: %v", err)
		}
	})
}
