package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/golang/snappy"
	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/bench/workloadtest"
	"herringbone/storage/series"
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
	for _, p := range []Protocol{Protocol1, Protocol2} {
		for _, prepared := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s prepared=%t", p, prepared), func(t *testing.T) {
				l, s := testLoad(), DefaultShape()
				s.Protocol, s.Pregenerate, s.Connections, s.SamplesPerRequest = p, prepared, 3, 70
				got := map[string][]workloadtest.Stamp{}
				for _, f := range mustFeeds(t, l, s) {
					drain(t, f, l, s, got)
				}
				if diff := cmp.Diff(wanted(l), got); diff != "" {
					t.Errorf("wrong samples (-want +got):\n%s", diff)
				}
			})
		}
	}
}

func mustFeeds(t *testing.T, l Load, s Shape) []Feed {
	t.Helper()
	k, err := NewFeeds(context.Background(), l, s)
	if err != nil {
		t.Fatal(err)
	}
	feeds, err := k.Open()
	if err != nil {
		t.Fatal(err)
	}
	return feeds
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
			n, err := workloadtest.Collect(got, string(s.Protocol), b.Bytes)
			if err != nil {
				t.Fatal(err)
			}
			if n != b.Samples || n > s.SamplesPerRequest || b.Step >= until {
				t.Errorf("request of step %d says %d samples and has %d; steps until %d are asked for", b.Step, b.Samples, n, until)
			}
		}
	}
}

func TestSymbolsStartAnewWithEveryRequest(t *testing.T) {
	enc := &encoderTwo{refs: map[string]uint32{}}
	m := fleet(testLoad(), 0, 1)[0]
	var sizes []int
	for range 2 {
		enc.Add(m, 1, 2)
		got := map[string][]workloadtest.Stamp{}
		raw := slices.Clone(enc.Request())
		if n, err := workloadtest.Collect(got, string(Protocol2), snappy.Encode(nil, raw)); n != 1 || err != nil {
			t.Fatalf("%d samples, %v", n, err)
		}
		sizes = append(sizes, len(raw))
	}
	if sizes[0] != sizes[1] {
		t.Errorf("equal requests have sizes %v", sizes)
	}
}

func TestPreparedRequestsAreBounded(t *testing.T) {
	s := DefaultShape()
	s.MaxPrepared = 1000
	if _, err := NewFeeds(context.Background(), testLoad(), s); !errors.Is(err, series.ErrLimit) {
		t.Errorf("got %v, want an error that wraps ErrLimit", err)
	}
}

func TestMoreConnectionsThanSeries(t *testing.T) {
	l, s := testLoad(), DefaultShape()
	l.Series, s.Connections = 2, 5
	got := map[string][]workloadtest.Stamp{}
	for _, f := range mustFeeds(t, l, s) {
		drain(t, f, l, s, got)
	}
	if len(got) != 2 {
		t.Errorf("%d series arrived, want 2", len(got))
	}
}
