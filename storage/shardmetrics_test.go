package storage

import "testing"

// After a change of the layout, a series is in the memory of two shards until it becomes idle in the old one.
func TestShardMetricsOmitMovedSeries(t *testing.T) {
	r := newRig(t, nil)
	activeSeries := func() float64 {
		families, err := r.metrics.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range families {
			if f.GetName() == "herringbone_shard_active_series" {
				return f.GetMetric()[0].GetGauge().GetValue()
			}
		}
		return -1
	}
	r.append(floats("moves", 1000))
	before := activeSeries()
	r.store.SetOwnedSeries("default", func([]byte) bool { return false })
	if after := activeSeries(); before != 1 || after != 0 {
		t.Errorf("got %v series before the move and %v after it, want 1 and 0", before, after)
	}
}
