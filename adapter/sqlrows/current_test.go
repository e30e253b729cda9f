package sqlrows

import (
	"context"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// behind is a store whose snapshot is as old as its last Unflushed allows: in a cluster
// other nodes commit files in between.
type behind struct {
	sql.Store
	known *manifest.Snapshot
}

func (b *behind) Snapshot() *manifest.Snapshot { return b.known }

func (b *behind) Unflushed(ctx context.Context, t series.Tenant, q series.Query) (series.Set, error) {
	set, err := b.Store.Unflushed(ctx, t, q)
	b.known = b.Store.Snapshot()
	return set, err
}

// TestAggregatesOfOtherNodes: a table of aggregates shows files that another node has just
// committed, as tables of samples do.
func TestAggregatesOfOtherNodes(t *testing.T) {
	var store *behind
	r := newRig(t, func(r *rig, o *sql.EngineOptions) {
		store = &behind{o.Store, r.store.Snapshot()}
		o.Store = store
	})
	ls := labels.FromStrings("__name__", "c", "job", "1")
	h := aggregates{rig: r, rng: rand.New(rand.NewPCG(1, 2)), resolution: 300_000, all: map[string]labels.Labels{ls.String(): ls}}
	for n := range int64(2) {
		h.addUnit(h.unit(start/day+n, 1), h.all, h.resolution)
		got := h.mustAsk(sql.Request{SQL: `SELECT count(DISTINCT date_trunc('day', first_time)) FROM "c@5m"`})
		if want := strconv.FormatInt(n+1, 10); got[0] != want {
			t.Errorf("%v days of %s", got, want)
		}
	}
}
