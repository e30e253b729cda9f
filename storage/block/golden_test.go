package block

import (
	"bytes"
	"encoding/json"
	"flag"
	"math"
	"math/rand/v2"
	"os"
	"reflect"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/aggregate"
)

var update = flag.Bool("update", false, "rewrite the golden files of the present version")

// golden reads a file of testdata with what the catalog would know of it. present
// is what is written today under that name, if it is of the present version.
func golden(t *testing.T, name string, present *written) written {
	t.Helper()
	name = "testdata/" + name
	if *update && present != nil {
		meta, err := json.MarshalIndent(present.meta, "", "  ")
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name+".parquet", present.bytes, 0o644); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name+".json", append(meta, '\n'), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	b, err := os.ReadFile(name + ".parquet")
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(name + ".json")
	if err != nil {
		t.Fatal(err)
	}
	f := written{bytes: b}
	if err := json.Unmarshal(text, &f.meta); err != nil {
		t.Fatal(err)
	}
	return f
}

// TestGolden reads files of each version as they were written at its release. A
// new version adds files and keeps these.
func TestGolden(t *testing.T) {
	all := oddSeries(rand.New(rand.NewPCG(4, 2)), 15)
	o := Options{Labels: []string{"id", "foo"}, PageRows: 100, RowGroupRows: 500, Level: 1, Writer: "golden", Sequence: 3}
	t.Run("samples, version 1", func(t *testing.T) { checkAll(t, golden(t, "v1", nil), all) })
	t.Run("samples, version 2", func(t *testing.T) {
		f := golden(t, "v2", nil)
		checkAll(t, f, all)
		checkPresence(t, f, all, false)
	})
	t.Run("samples, version 2 with presence index", func(t *testing.T) {
		f := write(t, o, all)
		f = golden(t, "v2-presence", &f)
		checkAll(t, f, all)
		checkPresence(t, f, all, true)
	})
	t.Run("samples, version 2, histograms that do not change", func(t *testing.T) {
		all := []one{{labels.FromStrings("__name__", "m"), unchanging(5760, 160)}}
		f := write(t, LevelOptions(0), all)
		checkAll(t, golden(t, "v2-unchanging", &f), all)
	})
	t.Run("aggregates, version 2", func(t *testing.T) {
		all := aggregated(rand.New(rand.NewPCG(4, 2)), 15)
		for _, x := range all { // An increase that is NaN did not tell of resets.
			for i, v := range x.a.Increases {
				if first, last := x.a.Firsts[i], x.a.Lasts[i]; math.IsNaN(v) {
					x.a.Increases[i] = last - first + aggregate.Resets(v, first, last)
				}
			}
		}
		checkAggregates(t, golden(t, "aggregates-v2", nil), all)
	})
	t.Run("aggregates, version 2, resets beside NaN", func(t *testing.T) {
		all := aggregated(rand.New(rand.NewPCG(4, 2)), 15)
		f := writeAggregates(t, o, all)
		checkAggregates(t, golden(t, "aggregates-v2-resets", &f), all)
	})
	t.Run("samples, version 3", func(t *testing.T) {
		all := oddSeries(rand.New(rand.NewPCG(4, 2)), 5)
		f := write(t, icebergOptions(), all)
		checkAll(t, golden(t, "v3", &f), all)
	})
	t.Run("samples, version 4", func(t *testing.T) {
		all := churningSeries(rand.New(rand.NewPCG(4, 2)), 20)
		f := write(t, Options{BlockSeries: 4, PageRows: 50}, all)
		r := golden(t, "v4", &f).open(t)
		for _, name := range lookupNames {
			q := query([]*labels.Matcher{labels.MustNewMatcher(labels.MatchRegexp, name, "a.*")}, minTime, maxTime)
			if got, want := orPanic(lookUpAll(t.Context(), r, q, name)), scanFor(all, q, name); !reflect.DeepEqual(got, want) {
				t.Errorf("label %s: got %q, want %q", name, got, want)
			}
		}
	})
	t.Run("aggregates, version 5", func(t *testing.T) {
		all, o := aggregated(rand.New(rand.NewPCG(4, 2)), 5), icebergOptions()
		o.BlockSeries = 1
		f := writeAggregates(t, o, all)
		checkAggregates(t, golden(t, "aggregates-v5", &f), all)
	})
	t.Run("aggregates, version 3", func(t *testing.T) {
		all := aggregated(rand.New(rand.NewPCG(4, 2)), 2)
		f := writeAggregates(t, icebergOptions(), all)
		checkAggregates(t, golden(t, "aggregates-v3", &f), all)
	})
}

// TestWriterIsDeterministic: a flush that is repeated gives the same bytes.
func TestWriterIsDeterministic(t *testing.T) {
	all := oddSeries(rand.New(rand.NewPCG(4, 2)), 15)
	o := Options{Labels: []string{"id", "foo"}, PageRows: 100}
	if a, b := write(t, o, all), write(t, o, all); !bytes.Equal(a.bytes, b.bytes) || a.meta != b.meta {
		t.Error("the same series made different files")
	}
}
