package sql

import (
	"context"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/sql/plan"
	"herringbone/sql/scan"
	"herringbone/sql/syntax"
	"herringbone/storage/aggregate"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// queryOf returns a query that has looked at tables of a resolution in a store, without reading rows.
func queryOf(ctx context.Context, t *testing.T, store Store, resolution int64, tables int) *query {
	t.Helper()
	all := syntax.Filter{MinT: math.MinInt64, MaxT: math.MaxInt64, Ranges: []series.TimeRange{{MinT: math.MinInt64, MaxT: math.MaxInt64}}}
	ref := scan.Ref{Table: syntax.Table{Filter: all}, Definition: plan.Table{Resolution: resolution}}
	st := scan.NewNode(scan.Options{Store: store}).Begin(ctx, scan.Env{Tenant: "a"})
	relations, err := st.Look(slices.Repeat([]scan.Ref{ref}, tables), scan.Needs{NoRows: true})
	if err != nil {
		t.Fatal(err)
	}
	return &query{ctx: ctx, statement: &syntax.Statement{}, relations: relations}
}

type hangingStore struct{ Store }

func (hangingStore) Snapshot() *manifest.Snapshot { return new(manifest.Snapshot) }

func (hangingStore) Resolutions(ctx context.Context, _ series.Tenant, _ series.Query) ([]aggregate.Resolution, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestDroppedCheckLeavesTimeForTheStatement(t *testing.T) {
	for timeout, allowed := range map[time.Duration]time.Duration{time.Second: 100 * time.Millisecond, time.Hour: 2 * time.Second} {
		synctest.Test(t, func(t *testing.T) { // The clock is simulated.
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			ctx = series.WithLack(ctx)
			warnings := series.PartialOf(ctx)
			q := queryOf(ctx, t, hangingStore{}, 0, 2)
			start := time.Now()
			q.warnAboutDownsampling()
			if waited := time.Since(start); waited > allowed || !slices.Equal(warnings.Lack(), []string{uncheckedWarning}) {
				t.Errorf("timeout %v: got %q after %v", timeout, warnings.Lack(), waited)
			}
		})
	}
}
