package catalog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog/logstore"
	"herringbone/storage/series"
)

// unreadableObject is a bucket that fails to return one object.
type unreadableObject struct {
	bucket.Bucket
	name string
}

func (b unreadableObject) Open(ctx context.Context, name string) (bucket.Object, error) {
	if name == b.name {
		return nil, errInjected
	}
	return b.Bucket.Open(ctx, name)
}

func TestImportWithLog(t *testing.T) {
	ctx := t.Context()
	r, c := newLogRig(t, sqlitePath(t))
	r.must(setAccess(ctx, c, "token/revoked", "{}"))
	r.must(r.checkpoint(c))
	checkpointAt, first := r.clock.Load(), r.position(c).Log.Seq

	// More than one batch of entries follows the checkpoint.
	states, times := map[int64][]string{first: r.durable(c)}, map[int64]int64{first: checkpointAt}
	r.must(setAccess(ctx, c, "token/revoked", ""))
	for i := range logstore.ReplayBatch + 2 {
		r.clock.Add(1000)
		_, err := c.Commit(ctx, Edit{Token: fmt.Sprint("flush/", i), WAL: &WALPosition{Node: "a", Segment: uint64(i + 1)}})
		r.must(err)
		seq := r.position(c).Log.Seq
		states[seq], times[seq] = r.durable(c), r.clock.Load()
	}
	last := r.position(c).Log.Seq
	copies, err := owner.Copies(ctx, r.bucket)
	r.must(err)

	load := func(b bucket.Bucket) (Imported, string, error) {
		snapshot, err := owner.ReadCopy(ctx, r.bucket, copies[len(copies)-1].Name)
		r.must(err)
		defer func() { r.must(snapshot.Close()) }()
		path := sqlitePath(t)
		imported, err := ImportWithLog(ctx, snapshot, path, b)
		return imported, path, err
	}
	withoutLeases := func(rows []string) []string {
		return slices.DeleteFunc(slices.Clone(rows), func(row string) bool { return strings.HasPrefix(row, "leases ") })
	}
	wantState := func(why string, seq int64) {
		t.Helper()
		got, path, err := load(r.bucket)
		r.must(err)
		if want := (Imported{SnapshotAt: checkpointAt, Until: times[seq], Applied: seq - first, Skipped: last - seq}); got != want {
			t.Errorf("%s: got %+v, want %+v", why, got, want)
		}
		if diff := cmp.Diff(withoutLeases(states[seq]), withoutLeases(r.durable(r.plain(path)))); diff != "" {
			t.Errorf("%s: rows (-want +got):\n%s", why, diff)
		}
	}

	wantState("intact log", last)
	if _, _, err := load(unreadableObject{r.bucket, logstore.EntryName(last - 3)}); !errors.Is(err, errInjected) || errors.Is(err, series.ErrCorrupt) {
		t.Errorf("failed download: got %v, want the bucket's error", err)
	}
	r.bucket.objects[logstore.EntryName(last)] = bytes.Repeat([]byte{1}, 20)
	wantState("corrupt last entry", last-1)
	delete(r.bucket.objects, logstore.EntryName(last-5))
	wantState("missing entry", last-6)
	delete(r.bucket.objects, logstore.EntryName(first+1))
	wantState("missing first entry", first)
}
