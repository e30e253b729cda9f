package runner

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"

	"herringbone/promql/querytest"
	"herringbone/storage/aggregate"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

func TestBackfillRejectsHiddenOutput(t *testing.T) {
	t.Parallel()
	stored := &seriestest.Memory{}
	querytest.FillFloats(t, stored, "r", 100) // From 0s to 99s.
	for name, tt := range map[string]struct {
		series  labels.Labels
		at      int64
		dropped bool
		hidden  bool
	}{
		"within an aggregate":                {labels.FromStrings("__name__", "r"), 50_500, true, true},
		"at its last sample":                 {labels.FromStrings("__name__", "r"), 99_000, true, true},
		"later in the same interval":         {labels.FromStrings("__name__", "r"), 99_001, true, false},
		"another series of the same metric":  {labels.FromStrings("__name__", "r", "a", "b"), 50_500, true, false},
		"the raw samples have not been lost": {labels.FromStrings("__name__", "r"), 50_500, false, false},
	} {
		source := &querytest.Downsampled{Memory: stored, Share: 10, Known: []aggregate.Resolution{{Millis: querytest.Hour, SamplesDropped: tt.dropped}}}
		g := settingsWith(t, oneRule).Files[0]
		g.Tenant = series.DefaultTenant
		b := &backfill{env: &Env{Aggregates: source}, group: g, rule: newRule(&g.ParsedRules[0]), out: newOutput(), end: time.Unix(60, 0)}
		b.out.append(tt.series, tt.at, &promql.Sample{F: 1})
		err := b.checkNotHidden(context.Background(), &b.out.batch)
		if !tt.hidden {
			if err != nil {
				t.Errorf("%s: %v", name, err)
			}
			continue
		}
		// The backfill ends within an interval, all of which a delete would remove.
		const advice = `from 1970-01-01T00:00:00.001Z to 1970-01-01T01:00:00Z, series such as {__name__="r"} have`
		err = b.write(context.Background())
		if _, refused := errors.AsType[HiddenError](err); !refused || !strings.Contains(err.Error(), advice) {
			t.Errorf("%s: got %v, want a refusal that names the range to delete", name, err)
		}
	}
}
