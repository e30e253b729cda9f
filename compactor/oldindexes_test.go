package compactor

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/internal/fsys"
	"herringbone/storage/block"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

func TestLargeOldIndexesAreConvertedOnce(t *testing.T) {
	r := compacttest.New(t, fsys.OS, catalogtest.Dir(t))
	r.Options = block.Options{}
	rng := rand.New(rand.NewPCG(1, 2))
	var all []compacttest.Series
	for range 5000 {
		all = append(all, compacttest.Series{
			Labels:  labels.FromStrings("__name__", "m", "id", fmt.Sprint(rng.Uint64())),
			Samples: &series.Samples{Times: []int64{compacttest.Day * series.DayMillis}, Values: []float64{1}},
		})
	}
	old := r.Add(plan.Unit{Day: compacttest.Day, Days: 1}, plan.LevelDay, all)
	want := r.Visible()
	settle := func() *manifest.File {
		t.Helper()
		o := DefaultOptions()
		o.Catalog, o.Bucket, o.Node, o.Log = r.Catalog, r.Bucket, "n", slog.New(slog.DiscardHandler)
		o.Now = func() time.Time { return time.UnixMilli((compacttest.Day + 40) * series.DayMillis) }
		c, err := New(o)
		if err == nil {
			err = c.Settle(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		return r.Live(manifest.Samples)[0]
	}
	converted := settle()
	if stillOld, err := hasOldIndex(t.Context(), r.Bucket, converted); err != nil || stillOld || converted.Seq != old.Seq {
		t.Fatalf("the file was not converted in its place: %+v", converted)
	}
	if diff := cmp.Diff(want, r.Visible()); diff != "" {
		t.Error(diff)
	}
	if settle().ID != converted.ID {
		t.Error("the file was converted again after a restart")
	}
}

func TestUnreadableFileDoesNotStopTheSearch(t *testing.T) {
	checks := []fileCheck{{&manifest.File{ID: "unreadable"}, "a"}, {&manifest.File{ID: "old"}, "b"}}
	read := func(f *manifest.File) (bool, error) {
		if f.ID == "unreadable" {
			return false, errTest
		}
		return true, nil
	}
	var facts fileFacts[bool]
	if _, err := facts.update(t.Context(), checks, 1, read); err == nil {
		t.Error("the unreadable file was not reported")
	}
	if old, _ := facts.update(t.Context(), checks, 1, read); !old["old"] {
		t.Error("the next file was not checked")
	}
}
