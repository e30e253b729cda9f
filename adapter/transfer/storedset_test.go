package transfer

import (
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

func TestRestoreLeavesOutRuleResults(t *testing.T) {
	var store seriestest.Memory
	var b series.Batch
	for _, name := range []string{series.RuleResultMetric, "up"} {
		b.Entries = append(b.Entries, series.Entry{Key: series.AppendKeyLabel(nil, labels.MetricName, name), Samples: 1})
		b.Samples = append(b.Samples, series.Sample{T: 1, V: 1})
	}
	if _, err := store.Append(t.Context(), "t", &b); err != nil {
		t.Fatal(err)
	}
	set, err := store.Select(t.Context(), "t", series.Query{MaxT: 2})
	if err != nil {
		t.Fatal(err)
	}
	defer set.Close()
	if s := (storedSet{set}); !s.Next() || s.At().Labels().Get(labels.MetricName) != "up" || s.Next() {
		t.Error("the set does not consist of up")
	}
}
