package compactor

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

func TestPartitioningWarnings(t *testing.T) {
	y := newTestNode(t, nil)
	var problems map[partitioningProblem]string
	// Each call changes the template, which ends the earlier warning.
	flush := func(tag series.Tag, want ...partitioningProblem) {
		t.Helper()
		partitions := map[string][]compacttest.Series{}
		for i := range manyPartitions {
			b := labels.NewBuilder(labels.FromStrings("__name__", "m", "id", fmt.Sprintf("%02d", i)))
			if i%2 == 0 {
				b.Set("zone", "a")
			}
			key := series.Template{tag}.Key(b.Labels())
			partitions[key] = append(partitions[key], compacttest.Series{
				Labels: b.Labels(), Samples: &series.Samples{Times: []int64{compacttest.Day * series.DayMillis}, Values: []float64{1}},
			})
		}
		for key, all := range partitions {
			added := y.rig.Add(plan.Unit{Day: compacttest.Day, Days: 1}, 0, all)
			body := make([]byte, added.Size)
			_, err := y.rig.Open(added).ReadAt(body, 0)
			y.must(err)
			moved := *added
			moved.ID, moved.Name, moved.Partition = added.ID+"m", added.Name+"m", key
			y.rig.Put(moved.Name, body)
			y.rig.Edit(manifest.Edit{Token: moved.ID, Add: []manifest.File{moved}, Remove: []string{added.ID}})
		}
		problems = y.warnOfPartitioning(t.Context(), problems)
		if !slices.Equal(slices.Collect(maps.Keys(problems)), want) || y.metric("herringbone_compactor_bad_partitioning") != float64(len(want)) {
			t.Errorf("%v: got %v, want %v", tag, problems, want)
		}
	}
	flush(series.Tag{Label: "id"}, partitioningProblem{compacttest.Tenant, "tiny_partitions"})
	flush(series.Tag{Label: "zone"}, partitioningProblem{compacttest.Tenant, "missing_label"})
	flush(series.Tag{Label: "id", Buckets: 2})
	flush(series.Tag{Label: "zone", Buckets: 1}, partitioningProblem{compacttest.Tenant, "missing_label"})
	flush(series.DefaultTemplate()[0])
}
