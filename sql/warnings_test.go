package sql

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/sql/syntax"
	"herringbone/storage/aggregate"
	"herringbone/storage/series"
)

type hangingStore struct{ Store }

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
			r := &relation{ref: syntax.Table{Filter: syntax.Filter{Ranges: []series.TimeRange{{MaxT: 1}}}}}
			q := &query{
				ctx: ctx, engine: &Engine{opts: EngineOptions{Store: hangingStore{}}}, statement: &syntax.Statement{}, relations: []*relation{r, r},
			}
			start := time.Now()
			q.warnAboutDownsampling()
			if waited := time.Since(start); waited > allowed || !slices.Equal(warnings.Lack(), []string{uncheckedWarning}) {
				t.Errorf("timeout %v: got %q after %v", timeout, warnings.Lack(), waited)
			}
		})
	}
}
