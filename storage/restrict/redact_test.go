package restrict

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/aggregate"
	"herringbone/storage/series"
)

var errUnreadable = series.Errorf(series.ErrCorrupt, `read t/samples/2026-01-01/team=b/L0-01J.parquet: Get "http://s/o/t%%2Fteam%%3Db%%2FL0-01J.parquet"`)

// unreadable fails every read.
type unreadable struct{}

func (unreadable) Select(context.Context, series.Tenant, series.Query) (series.Set, error) {
	return nil, errUnreadable
}

func (unreadable) LabelNames(context.Context, series.Tenant, series.Query) ([]string, error) {
	return nil, errUnreadable
}

func (unreadable) LabelValues(context.Context, series.Tenant, string, series.Query) ([]string, error) {
	return nil, errUnreadable
}

func (unreadable) SelectAggregates(context.Context, series.Tenant, aggregate.Query) (aggregate.Set, error) {
	return nil, errUnreadable
}

func (unreadable) Resolutions(context.Context, series.Tenant, series.Query) ([]aggregate.Resolution, error) {
	return nil, errUnreadable
}

func (unreadable) SelectExemplars(context.Context, series.Tenant, int64, int64, ...[]*labels.Matcher) ([]series.ExemplarSeries, error) {
	return nil, errUnreadable
}

// failingSet fails when it advances.
type failingSet struct{ series.Set }

func (failingSet) Next() bool { return false }
func (failingSet) Err() error { return errUnreadable }

func TestErrorsOfRestrictedReadsNameNoPartition(t *testing.T) {
	own := []*labels.Matcher{labels.MustNewMatcher(labels.MatchRegexp, "job", "a")}
	errorOf := func(_ any, err error) error { return err }
	for _, f := range []Filter{{}, New(own), New(own, own)} {
		want := `read L0-01J.parquet: Get "L0-01J.parquet"`
		if !f.Restricts() {
			want = errUnreadable.Error()
		}
		s := Source{Filter: func(context.Context) Filter { return f }, Series: unreadable{}, Aggregates: unreadable{}, Exemplars: unreadable{}}
		set, _ := f.Select(series.Query{}, func(series.Query) (series.Set, error) { return failingSet{}, nil })
		if err := set.Err(); err == nil || strings.Contains(err.Error(), "team") == f.Restricts() {
			t.Errorf("iteration with %q: %v", f, err)
		}
		for name, err := range map[string]error{
			"series":       errorOf(s.Select(t.Context(), "t", series.Query{})),
			"label names":  errorOf(s.LabelNames(t.Context(), "t", series.Query{})),
			"label values": errorOf(s.LabelValues(t.Context(), "t", "job", series.Query{})),
			"aggregates":   errorOf(s.SelectAggregates(t.Context(), "t", aggregate.Query{})),
			"resolutions":  errorOf(s.Resolutions(t.Context(), "t", series.Query{})),
			"exemplars":    errorOf(s.SelectExemplars(t.Context(), "t", 0, 1, own)),
		} {
			if !errors.Is(err, series.ErrCorrupt) || err.Error() != want {
				t.Errorf("%s with %q: %v", name, f, err)
			}
		}
	}
}
