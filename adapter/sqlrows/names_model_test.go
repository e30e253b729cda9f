package sqlrows

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/sql"
	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/storage/series"
)

// odd are names of labels and metrics that SQL, DuckDB or our own tables use, or that
// differ in letter case alone, those together that may be taken for each other.
var odd = [][]string{
	{"pod", "Pod", "POD", "label_pod", "label_Pod"},
	{"ifName", "ifname", "IFNAME"},
	{"value", "Value", "label_value"},
	{"time", "TIME", "count", "sum", "start_time"},
	{"file_index", "File_Index", "filename", "file_row_number", "rowid"},
	{"select", "from", "Order", "group", "samples", "exemplars"},
	{"t", "v", "r", "l0", "n", "a_count", "key", "c0", "c1"},
	{"__labels__", "__stale__", "__hist_count__"},
	{"^pod", "^Pod", "Pod"},
	{`a"b`, "a'b", "a.b", "a b", "a\\b"},
	{"a\x00b", "a␀b", "A\x00b"},
	{"größe", "GRÖSSE", "grÖsse", "世界"},
	{"-", "%", "$1", "?", "--", "/*", "1"},
}

// names is a model of a few metrics with such names.
type names struct {
	*rig
	rng     *rand.Rand
	tenant  series.Tenant
	metrics []string
	labels  []string
	series  map[string]labels.Labels
	samples map[string]map[int64]float64 // By series and time.
}

// some returns least to most of a list, in any order.
func some[T any](rng *rand.Rand, list []T, least, most int) []T {
	out := slices.Clone(list)
	rng.Shuffle(len(out), func(i, j int) { out[i], out[j] = out[j], out[i] })
	return out[:least+rng.IntN(most-least+1)]
}

// write writes samples of old and of new series, which may have the labels called list.
func (n *names) write(list []string) {
	b := &series.Batch{}
	for range 1 + n.rng.IntN(8) {
		builder := labels.NewBuilder(labels.FromStrings("__name__", n.metrics[n.rng.IntN(len(n.metrics))]))
		for _, l := range some(n.rng, list, 0, min(3, len(list))) {
			builder.Set(l, []string{"a", "b", "7", "a\x00"}[n.rng.IntN(4)])
		}
		ls := builder.Labels()
		t, v := start+n.rng.Int64N(4)*1000, float64(n.rng.IntN(100))
		key := ls.String()
		if n.samples[key] == nil {
			n.series[key], n.samples[key] = ls, map[int64]float64{}
		}
		n.samples[key][t] = v
		b.Entries = append(b.Entries, series.Entry{Key: series.AppendKey(nil, ls), Samples: 1})
		b.Samples = append(b.Samples, series.Sample{T: t, V: v})
	}
	if w, err := n.store.Append(n.t.Context(), n.tenant, b); err != nil || len(w.Rejected) > 0 {
		n.t.Fatal(err, w.Rejected)
	}
}

// column is what a statement calls a label of metric, "" for all metrics, if it names
// no other label.
func (n *names) column(metric, label string) string {
	has := func(l string) bool {
		for _, ls := range n.series {
			if (metric == "" || ls.Get("__name__") == metric) && ls.Has(l) {
				return true
			}
		}
		return false
	}
	name := strings.ReplaceAll(label, "\x00", "␀")
	switch {
	case syntax.Fold(label) == "value" && has("label_value"):
		return "label_label_" + name
	case slices.Contains([]string{"time", "value", "count", "sum", "start_time"}, syntax.Fold(label)), label != name && has(name):
		return "label_" + name
	}
	return name
}

// answer is the number and sum of samples of a metric whose label has a value, as rows
// of SQL are shown.
func (n *names) answer(metric, label, value string) string {
	count, sum := 0, 0.0
	for key, ls := range n.series {
		if (metric == "" || ls.Get("__name__") == metric) && ls.Get(label) == value {
			for _, v := range n.samples[key] {
				count, sum = count+1, sum+v
			}
		}
	}
	if count == 0 {
		return "0|(null)"
	}
	return fmt.Sprintf("%d|%v", count, sum)
}

func (n *names) statement(text string) []string {
	n.t.Helper()
	got, err := n.askOf(n.tenant, sql.Request{SQL: text, Writes: true, Scan: n.rng.IntN(2) == 0})
	if err != nil {
		n.t.Errorf("%s: %v", text, err)
	}
	return got
}

// check asks for each label that a metric has.
func (n *names) check() {
	n.t.Helper()
	for _, metric := range append(slices.Clone(n.metrics), "") {
		table := "metric." + syntax.QuoteName(strings.ReplaceAll(metric, "\x00", "␀"))
		if metric == "" {
			table = "samples"
		}
		rows, written := 0, false
		for key, ls := range n.series {
			if metric == "" || ls.Get("__name__") == metric {
				rows, written = rows+len(n.samples[key]), true
			}
		}
		if !written {
			continue // There is no such table.
		}
		if got := n.statement("SELECT * FROM " + table); len(got) != rows {
			n.t.Errorf("%s has %d rows, want %d", table, len(got), rows)
		}
		known := map[string]bool{}
		for _, key := range slices.Sorted(maps.Keys(n.series)) {
			ls := n.series[key]
			if metric == "" || ls.Get("__name__") == metric {
				ls.Range(func(l labels.Label) { known[l.Name] = known[l.Name] || n.rng.IntN(2) == 0 })
			}
		}
		delete(known, "__name__")
		for _, label := range slices.Sorted(maps.Keys(known)) {
			value, is := []string{"a", "b", "7", ""}[n.rng.IntN(4)], "IS NULL"
			if value != "" {
				is = "= '" + value + "'"
			}
			text := fmt.Sprintf("SELECT count(*), sum(value) FROM %s WHERE %s %s", table, syntax.QuoteName(n.column(metric, label)), is)
			if got, want := strings.Join(n.statement(text), " "), n.answer(metric, label, value); got != want && !n.t.Failed() {
				n.t.Errorf("label %q: %s gives %s, want %s", label, text, got, want)
			}
		}
	}
}

// delete deletes the samples of a metric whose label has a value.
func (n *names) delete() {
	n.t.Helper()
	keys := slices.Sorted(maps.Keys(n.series))
	ls := n.series[keys[n.rng.IntN(len(keys))]]
	metric := ls.Get("__name__")
	var all []labels.Label
	ls.Range(func(l labels.Label) {
		if l.Name != "__name__" {
			all = append(all, l)
		}
	})
	if len(all) == 0 {
		return
	}
	hit := all[n.rng.IntN(len(all))]
	if strings.ContainsRune(hit.Value, 0) {
		return // No statement can say it.
	}
	n.statement(fmt.Sprintf("DELETE FROM metric.%s WHERE %s = '%s'",
		syntax.QuoteName(strings.ReplaceAll(metric, "\x00", "␀")), syntax.QuoteName(n.column(metric, hit.Name)), hit.Value))
	for key, ls := range n.series {
		if ls.Get("__name__") == metric && ls.Get(hit.Name) == hit.Value {
			n.samples[key] = map[int64]float64{}
		}
	}
}

// TestNamesModel compares what SQL counts by labels of odd names, and what it deletes,
// with a model, while labels with more such names come.
func TestNamesModel(t *testing.T) {
	rng := seed.Rand(t)
	sets := tier.Size(1, 5, 20)
	r := newRig(t, func(r *rig, o *sql.EngineOptions) { o.Delete = r.store.Delete })
	for i := range sets {
		n := &names{rig: r, rng: rng, tenant: series.Tenant(fmt.Sprintf("set-%d", i)), series: map[string]labels.Labels{}, samples: map[string]map[int64]float64{}}
		alike := slices.Concat(some(rng, odd, 3, 3)...)
		n.metrics, n.labels = some(rng, slices.Concat(odd...), 1, 2), some(rng, slices.Compact(slices.Sorted(slices.Values(alike))), 4, 8)
		if len(n.metrics) == 2 && plan.Visible(n.metrics[0]) == plan.Visible(n.metrics[1]) {
			n.metrics = n.metrics[:1] // SQL has one name for both.
		}
		few := n.labels[:1+rng.IntN(2)]
		for step := range 6 {
			n.write(few)
			if n.rng.IntN(2) == 0 {
				r.flush()
			}
			switch step {
			case 2:
				n.check()
				few = n.labels // Others' labels come.
			case 4:
				n.delete()
			}
		}
		n.check()
		if t.Failed() {
			t.Fatalf("set %d: metrics %q, labels %q", i, n.metrics, n.labels)
		}
	}
}
