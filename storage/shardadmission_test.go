package storage

import (
	"errors"
	"fmt"
	"math"
	"os"
	"regexp"
	"runtime"
	"strings"
	"testing"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/budget"
	"herringbone/storage/budget/budgettest"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// The matchers of requests. Their names and values are in base64.
const (
	everyID    = `"matchers":[[{"type":2,"name":"aWQ=","value":"Lis="}]]`         // id=~".+"
	notFirstID = `"matchers":[[{"type":1,"name":"aWQ=","value":"MA=="}]]`         // id!="0"
	longSeries = `"matchers":[[{"type":0,"name":"X19uYW1lX18=","value":"bA=="}]]` // __name__="l"
)

// shardReads has the further fields of some requests of each kind that reads.
var shardReads = map[string][]string{
	"series":      {`"limit":0`, `"limit":100000,"no_samples":true`, everyID, notFirstID, longSeries},
	"exemplars":   {`"limit":0`, everyID},
	"labels":      {`"label":"id"`, `"label":"id",` + notFirstID, everyID},
	"tables":      {`"metric":""`},
	"teams":       {`"label":"id"`, `"label":"id",` + notFirstID},
	"cardinality": {`"limit":0`, `"labels":["aWQ="]`},
	"written":     {`"windows":[{"groups":1}]`},
}

// shardFlushes has the same for the kinds that never wait for query memory.
var shardFlushes = map[string]string{"flush": everyID, "flush all": `"limit":0`}

func shardRequest(kind, fields string) []byte {
	return fmt.Appendf(nil, `{"kind":%q,"tenant":%q,"max_time":1000000,%s}`, kind, tenant, fields)
}

// newFilledReplica returns a store with many series, metrics, label values and exemplars, and with one long series.
func newFilledReplica(t *testing.T, memory *budget.Budget) *Store {
	s := apart(t, newRig(t, func(o *Options) { o.QueryMemory = memory }), 1)[0]
	times := make([]int64, 100_000)
	for i := range times {
		times[i] = int64(i)
	}
	b := floats("l", times...)
	for i := range 20_000 {
		key := series.AppendKey(nil, promlabels.FromStrings("__name__", fmt.Sprint("m", i/4), "id", fmt.Sprint(i)))
		b.Entries = append(b.Entries, series.Entry{Key: key, Samples: 1, Exemplars: 1})
		b.Samples = append(b.Samples, series.Sample{T: 1, V: 1})
		b.Exemplars = append(b.Exemplars, series.Exemplar{T: 1, V: 1, Labels: promlabels.FromStrings("trace_id", fmt.Sprint(i))})
	}
	if _, err := s.Append(t.Context(), tenant, b); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestEveryKindOfShardRequestPassesAdmissionOrNeedsNoMemory(t *testing.T) {
	source, err := os.ReadFile("shardrpc/request.go")
	if err != nil {
		t.Fatal(err)
	}
	kinds := regexp.MustCompile(`kind += "(.*?)"`).FindAllStringSubmatch(string(source), -1)
	if len(kinds) != len(shardReads)+len(shardFlushes) {
		t.Fatalf("add each of these kinds to shardReads or shardFlushes: %q", kinds)
	}
	memory := budgettest.New(t, budget.MinMemory, 0)
	s := newFilledReplica(t, memory)
	budgettest.Fill(t, memory)
	serve := func(kind, fields string) error {
		return s.ServeShardRequest(t.Context(), shardRequest(kind, fields), func([]byte) error {
			t.Errorf("%s %s has begun a response", kind, fields)
			return nil
		})
	}
	for kind, requests := range shardReads {
		for _, fields := range requests {
			if err := serve(kind, fields); !errors.Is(err, status.ErrSaturated) {
				t.Errorf("%s %s: got %v, want an overload", kind, fields, err)
			}
		}
	}
	for kind, fields := range shardFlushes {
		matching := floats("m0", 2)
		matching.Entries[0].Key = series.AppendKey(nil, promlabels.FromStrings("__name__", "m0", "id", "0"))
		if _, err := s.Append(t.Context(), tenant, matching); err != nil {
			t.Fatal(err)
		}
		if err := serve(kind, fields); err != nil {
			t.Errorf("%s: %v", kind, err)
		}
		if !s.allFlushed() {
			t.Errorf("%s: the samples were not flushed", kind)
		}
	}
}

// Each read is given more and more memory until it succeeds, so it is refused at each of its stages.
func TestShardReadsAllocateOnlyWhatTheyHaveReserved(t *testing.T) {
	const garbageFactor, slack = 3, 128 << 10
	memory := budgettest.New(t, 64<<20, 0)
	s := newFilledReplica(t, memory)
	others := budgettest.Fill(t, memory)
	for kind, requests := range shardReads {
		for _, fields := range requests {
			request, err := shardRequest(kind, fields), error(status.ErrSaturated)
			serve := func() { err = s.ServeShardRequest(t.Context(), request, func([]byte) error { return nil }) }
			for free := int64(16 << 10); errors.Is(err, status.ErrSaturated) && free <= memory.Most(); free *= 2 {
				others.Shrink(free)
				if allocated := leastAllocated(serve); allocated > garbageFactor*free+slack {
					t.Errorf("%s %s allocated %d bytes, with %d available", kind, fields, allocated, free)
				}
				if err := others.Grow(t.Context(), free); err != nil {
					t.Fatalf("%s %s has kept memory: %v", kind, fields, err)
				}
			}
			if err != nil {
				t.Errorf("%s %s: %v", kind, fields, err)
			}
		}
	}
}

// A response that has begun can only be aborted, which its client takes for an outage.
func TestShardReadsAreRefusedBeforeTheyBegin(t *testing.T) {
	memory := budgettest.New(t, 64<<20, 0)
	s := newFilledReplica(t, memory)
	times := make([]int64, 200_000)
	for i := range times {
		times[i] = int64(i)
	}
	last := floats("z", times...) // The longest series and the longest label values sort last.
	for i := range 2000 {
		key := series.AppendKey(nil, promlabels.FromStrings("__name__", "y", "id", fmt.Sprint(strings.Repeat("z", 1000), i)))
		last.Entries = append(last.Entries, series.Entry{Key: key, Samples: 1})
		last.Samples = append(last.Samples, series.Sample{T: 1, V: 1})
	}
	if _, err := s.Append(t.Context(), tenant, last); err != nil {
		t.Fatal(err)
	}
	others := budgettest.Fill(t, memory)
	for kind, requests := range shardReads {
		err := error(status.ErrSaturated)
		for free := int64(1 << 20); errors.Is(err, status.ErrSaturated) && free <= memory.Most(); free += free / 4 {
			others.Shrink(free)
			begun := false
			err = s.ServeShardRequest(t.Context(), shardRequest(kind, requests[0]), func([]byte) error {
				begun = true
				return nil
			})
			if err != nil && begun {
				t.Errorf("%s was refused after it had begun, with %d bytes available", kind, free)
			}
			if err := others.Grow(t.Context(), free); err != nil {
				t.Fatal(err)
			}
		}
		if err != nil {
			t.Errorf("%s: %v", kind, err)
		}
	}
}

// leastAllocated returns the minimum of several runs, because shared caches and other goroutines can only add to the bytes.
func leastAllocated(run func()) int64 {
	least := int64(math.MaxInt64)
	var before, after runtime.MemStats
	for range 4 {
		runtime.ReadMemStats(&before)
		run()
		runtime.ReadMemStats(&after)
		least = min(least, int64(after.TotalAlloc-before.TotalAlloc))
	}
	return least
}
