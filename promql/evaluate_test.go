package promql

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/annotations"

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
