package compactor

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/internal/fsys"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/series"
)

// pausing is a bucket whose first new object waits until it may go on.
type pausing struct {
	bucket.Bucket
	once          sync.Once
	reached, goOn chan struct{}
}

func (p *pausing) Create(ctx context.Context, name string) (bucket.Writer, error) {
	p.once.Do(func() {
		close(p.reached)
		<-p.goOn
	})
	return p.Bucket.Create(ctx, name)
}

// A node stands still in the middle of a merge, and another takes its share over. When it
// goes on its commit is refused, and what it wrote is removed.
func TestAPausedNodeCommitsNothing(t *testing.T) {
	r := compacttest.New(t, fsys.OS, catalogtest.Dir(t))
	for i := range int64(4) {
		samples := &series.Samples{Times: []int64{compacttest.Day*series.DayMillis + i}, Values: []float64{float64(i)}}
		r.Add(plan.Unit{Day: compacttest.Day, Days: 1}, 0, []compacttest.Series{{Labels: labels.FromStrings("__name__", "m"), Samples: samples}})
	}
	visible, objects, version := r.Visible(), r.Objects(), r.Catalog.Snapshot().Version()
	share, err := r.Catalog.Acquire(t.Context(), "compactor/a", "a", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	b := &pausing{Bucket: r.Bucket, reached: make(chan struct{}), goOn: make(chan struct{})}
	o := DefaultOptions()
	o.Catalog, o.Bucket, o.Node, o.Log = r.Catalog, b, "a", slog.New(slog.DiscardHandler)
	o.Now = func() time.Time { return time.UnixMilli((compacttest.Day + 40) * series.DayMillis) }
	o.Leased = func(ctx context.Context) context.Context { return catalog.UnderLease(ctx, share) }
	c, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error)
	go func() { done <- c.RunOnce(t.Context(), OnceOptions{Compact: true, Jobs: 1}) }()
	<-b.reached
	if err := r.Catalog.Release(t.Context(), share); err != nil { // As when it expires.
		t.Fatal(err)
	}
	if _, err := r.Catalog.Acquire(t.Context(), "compactor/a", "b", time.Hour); err != nil {
		t.Fatal(err)
	}
	close(b.goOn)
	if err := <-done; err != nil {
		t.Errorf("a lost race is an error: %v", err)
	}
	if n := testutil.ToFloat64(c.metrics.lostRaces); n != 1 {
		t.Errorf("%v races were lost, want 1", n)
	}
	if got := r.Catalog.Snapshot().Version(); got != version {
		t.Errorf("the catalog went from version %d to %d", version, got)
	}
	if got := r.Objects(); got != objects {
		t.Errorf("%d objects, there were %d", got, objects)
	}
	if diff := cmp.Diff(visible, r.Visible()); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
