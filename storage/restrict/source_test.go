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

func (*history) Metadata(_ context.Context, _ series.Tenant, metric string) ([]series.Metadata, error) {
	return []series.Metadata{{Metric: metric}}, nil
}

func TestMetadataSearchesHistoryOnlyForMissingMetrics(t *testing.T) {
	f := New([]*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "team", "a")})
	for metric, want := range map[string]int{"live": 1, "old": 1, "hidden": 0} {
		h := &history{}
		s := Source{Filter: func(context.Context) Filter { return f }, Series: h, Metadatas: h}
		if got, err := s.Metadata(t.Context(), "t", metric); err != nil || len(got) != want || h.searched == (metric == "live") {
			t.Errorf("%s: got %v, %v; history searched: %v", metric, got, err, h.searched)
		}
	}
}
