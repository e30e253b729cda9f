package promql

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/storage/limits"
	"herringbone/storage/series"
)

type incompleteSource struct{ series.Source }

func (s incompleteSource) Select(ctx context.Context, t series.Tenant, q series.Query) (series.Set, error) {
	series.PartialOf(ctx).Lacks("another node has unflushed samples")
	return s.Source.Select(ctx, t, q)
}

func TestIncompleteResultIsTemporaryError(t *testing.T) {
	a := testAPI(t, filled(t), func(o *Options) { o.Source = incompleteSource{o.Source} })
	at := time.Unix(60, 0)
	err := a.Evaluate(t.Context(), series.DefaultTenant, "up", at, at, 0, func(parser.Value, annotations.Annotations) error { return nil })
	if !errors.Is(err, series.ErrNotReady) {
		t.Errorf("got %v, want a temporary error", err)
	}
}

// stuckSource lets queries for the metric "stuck" wait until they are cancelled.
type stuckSource struct{ series.Source }

func (s stuckSource) Select(ctx context.Context, t series.Tenant, q series.Query) (series.Set, error) {
	if q.Matchers[0].Value == "stuck" {
		<-ctx.Done()
	}
	return s.Source.Select(ctx, t, q)
}

func TestLiveRulesNeedNoSlot(t *testing.T) {
	for name, tenant := range map[string]limits.Limits{
		"the node's slots are taken":   {},
		"the tenant's slots are taken": {ConcurrentQueries: 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := testAPI(t, filled(t), func(o *Options) {
				o.Source, o.MaxConcurrency = stuckSource{o.Source}, 1
				o.Limits = limits.New(limits.Options{Of: func(series.Tenant) *limits.Limits { return &tenant }})
			})
			evaluate := func(ctx context.Context, expr string, timeout time.Duration) error {
				ctx, cancel := context.WithTimeout(ctx, timeout)
				defer cancel()
				at := time.Unix(60, 0)
				return a.Evaluate(ctx, series.DefaultTenant, expr, at, at, 0, func(parser.Value, annotations.Annotations) error { return nil })
			}
			var dashboard sync.WaitGroup
			defer dashboard.Wait()
			dashboard.Go(func() { _ = evaluate(t.Context(), "stuck", time.Minute) })
			synctest.Wait()
			if err := evaluate(limits.WithLiveRule(t.Context()), "up", time.Second); err != nil {
				t.Errorf("%s: a live rule got %v", name, err)
			}
			if evaluate(t.Context(), "up", time.Second) == nil {
				t.Errorf("%s: another query did not wait", name)
			}
		})
	}
}
