package restrict

import (
	"context"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// history has the metric "live" now and the metric "old" at time 0, and metadata for any name.
type history struct {
	series.Source
	searched bool // Time 0 was.
}

func (h *history) LabelValues(_ context.Context, _ series.Tenant, _ string, q series.Query) (names []string, _ error) {
	if q.MaxT >= time.Now().UnixMilli() {
		names = append(names, "live")
	}
	if q.MinT <= 0 {
		names, h.searched = append(names, "old"), true
	}
	return names, nil
}

func (*history) Metadata(_ context.Context, _ series.Tenant, metric string, _ int) ([]series.Metadata, error) {
	return []series.Metadata{{Metric: metric}}, nil
}

func TestMetadataSearchesHistoryOnlyForMissingMetrics(t *testing.T) {
	f := New([]*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "team", "a")})
	for metric, want := range map[string]int{"live": 1, "old": 1, "hidden": 0} {
		h := &history{}
		s := Source{Filter: func(context.Context) Filter { return f }, Series: h, Metadatas: h}
		if got, err := s.Metadata(t.Context(), "t", metric, 0); err != nil || len(got) != want || h.searched == (metric == "live") {
			t.Errorf("%s: got %v, %v; history searched: %v", metric, got, err, h.searched)
		}
	}
}

// limitedMetadata stops at the limit, and starts with a metric that history does not have.
type limitedMetadata struct{}

func (limitedMetadata) Metadata(_ context.Context, _ series.Tenant, _ string, limit int) ([]series.Metadata, error) {
	all := []series.Metadata{{Metric: "hidden"}, {Metric: "live"}}
	if limit > 0 {
		return all[:limit], nil
	}
	return all, nil
}

func TestHiddenMetadataDoesNotUseUpTheLimit(t *testing.T) {
	for want, f := range map[string]Filter{"hidden": {}, "live": New([]*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "team", "a")})} {
		s := Source{Filter: func(context.Context) Filter { return f }, Series: &history{}, Metadatas: limitedMetadata{}}
		if got, err := s.Metadata(t.Context(), "t", "", 1); err != nil || len(got) != 1 || got[0].Metric != want {
			t.Errorf("got %v, want %s: %v", got, want, err)
		}
	}
}
