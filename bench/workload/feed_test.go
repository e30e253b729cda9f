package workload

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/bench/workloadtest"
)

// wanted lists the samples of the load by label set.
func wanted(l Load) map[string][]workloadtest.Stamp {
	all := map[string][]workloadtest.Stamp{}
	for _, m := range fleet(l, 0, 1) {
		key := labels.FromStrings(m.labels...).String()
		for step := range l.Steps() {
			t := l.Start.UnixMilli() + int64(step)*l.Step.Milliseconds() + m.offset.Milliseconds()
			all[key] = append(all[key], workloadtest.Stamp{T: t, V: m.signal.Next()})
		}
	}
	return all
}

func TestFeedsCarryTheWholeLoadInOrder(t *testing.T) {
	l, s := testLoad(), DefaultShape()
	s.Connections, s.SamplesPerRequest = 3, 70
	got := map[string][]workloadtest.Stamp{}
	for _, f := range l.Feeds(s) {
		drain(t, f, l, s, got)
	}
	if diff := cmp.Diff(wanted(l), got); diff != "" {
		t.Errorf("wrong samples (-want +got):\n%s", diff)
	}
}

// drain takes the requests in three slices and checks their notes.
func drain(t *testing.T, f Feed, l Load, s Shape, got map[string][]workloadtest.Stamp) {
	t.Helper()
	for _, until := range []int{l.Steps() / 3, l.Steps() / 2, l.Steps()} {
		for {
			b, ok := f.Next(until)
			if !ok {
				break
			}
			n, err := workloadtest.Collect(got, b.Bytes)
			if err != nil {
				t.Fatal(err)
			}
			if n != b.Samples || n > s.SamplesPerRequest || b.Step >= until {
				t.Errorf("request of step %d says %d samples and has %d; steps until %d are asked for", b.Step, b.Samples, n, until)
			}
		}
	}
}

func TestMoreConnectionsThanSeries(t *testing.T) {
	l, s := testLoad(), DefaultShape()
	l.Series, s.Connections = 2, 5
	got := map[string][]workloadtest.Stamp{}
	for _, f := range l.Feeds(s) {
		drain(t, f, l, s, got)
	}
	if len(got) != 2 {
		t.Errorf("%d series arrived, want 2", len(got))
	}
}
