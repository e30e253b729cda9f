package plan

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/sql/syntax"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
)

func TestNamesOfLabels(t *testing.T) {
	tests := map[string]struct{ labels, written, want string }{
		"plain":                                 {"host job", "", "host job"},
		"a reserved name":                       {"count time", "", "label_count=count label_time=time"},
		"in another letter case":                {"Value", "", "label_Value=Value"},
		"the name of a column not in use":       {"start_time", "", "label_start_time=start_time"},
		"what a reserved name is written as":    {"label_time", "", "label_time"},
		"the same beside that name":             {"label_time time", "label_time", "label_label_time=time label_time"},
		"both cases of a reserved name":         {"Value value", "", "label_label_Value=Value label_value=value"},
		"alone, in whatever case it is written": {"podName", "PODNAME", "podName"},
		"small letters beside capitals":         {"Host host", "", "host label_Host=Host"},
		"written so":                            {"Host host", "host", "host label_Host=Host"},
		"capitals are written":                  {"Host host", "Host", "Host label_host=host"},
		"neither is written so":                 {"Host host", "HOST", "host label_Host=Host"},
		"the other by its long name":            {"Host host", "label_Host", "host label_Host=Host"},
		"the usual one by its long name":        {"Host host", "label_host", "Host label_host=host"},
		"both, one by its long name":            {"Host host", "Host label_host", "Host label_host=host"},
		"one by both names":                     {"Host host", "label_host host", "host label_label_Host=Host"},
		"the long name is a label":              {"Host host label_host", "label_host", "host label_host label_label_Host=Host"},
		"two in one statement":                  {"Host host", "host Host", `columns "Host" and "host" are different labels`},
		"other scripts have no letter case":     {"GRÖSSE grÖsse grösse", "", "grÖsse grösse label_GRÖSSE=GRÖSSE"},
		"the other after that name":             {"label_time time", "label_label_time", "label_label_time=time label_time"},
		"an exact name is never taken":          {"Pod label_Pod pod", "", "label_Pod label_label_Pod=Pod pod"},
		"a zero byte":                           {"a\x00b", "", "a␀b=a\x00b"},
		"a zero byte beside its picture":        {"a\x00b a␀b", "", "a␀b label_a␀b=a\x00b"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			table := MetricTable(manifest.Table{Labels: strings.Fields(tt.labels)})
			var got []string
			if err := table.Spell(strings.Fields(tt.written)); err != nil {
				got = append(got, err.Error())
			}
			for _, c := range table.Columns[2:] {
				if c.Name == c.Label {
					got = append(got, c.Name)
				} else {
					got = append(got, c.Name+"="+c.Label)
				}
			}
			if s := strings.Join(got, " "); !strings.HasPrefix(s, tt.want) {
				t.Errorf("columns are %q, want %q", s, tt.want)
			}
		})
	}
}

func TestCandidates(t *testing.T) {
	for _, tt := range []struct{ labels, name, want string }{
		{"pod", "POD", "pod"},
		{"Pod pod", "Pod", "Pod"},
		{"Pod pod", "label_Pod", "Pod"},
		{"Pod pod", "POD", "Pod pod"},
		{"Pod pod", "LABEL_POD", "Pod pod"},
		{"value", "label_value", "value"},
		{"value", "value", ""},
		{"label_value value", "label_value", "label_value"},
		{"label_value value", "label_label_value", "value"},
		{"label_value value", "LABEL_VALUE", "label_value value"},
		{"Value label_value", "label_Value", "Value label_value"},
		{"Value label_value", "label_label_Value", "Value"},
	} {
		table := MetricTable(manifest.Table{Labels: strings.Fields(tt.labels)})
		if err := table.Spell([]string{tt.name}); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(table.Candidates(tt.name), " "); got != tt.want {
			t.Errorf("%s with the labels %s: got %q, want %q", tt.name, tt.labels, got, tt.want)
		}
	}
}

// sources reads "a:0-10,b:5-7 c:3-4": two sources and their series' times.
func sources(text string) []*Source {
	var out []*Source
	for i, field := range strings.Fields(text) {
		s := &Source{File: &manifest.File{ID: fmt.Sprint(i), Partition: "p"}, MinT: MaxTime, MaxT: MinTime}
		var refs []block.Ref
		for part := range strings.SplitSeq(field, ",") {
			var from, to int64
			name, span, _ := strings.Cut(part, ":")
			if _, err := fmt.Sscanf(span, "%d-%d", &from, &to); err != nil {
				panic(err)
			}
			refs = append(refs, block.RefOf(labels.FromStrings("__name__", "m", "s", name), 0, from, to))
			s.MinT, s.MaxT = min(s.MinT, from), max(s.MaxT, to)
		}
		s.Each = func(minT, maxT int64, fn func(block.Ref) bool) error {
			for _, r := range refs {
				if r.MinT <= maxT && r.MaxT >= minT && !fn(r) {
					break
				}
			}
			return nil
		}
		out = append(out, s)
	}
	return out
}

func groupsOf(t *testing.T, list []*Source) []Group {
	t.Helper()
	return Groups(list, func(i, j int) Overlap {
		o, err := shared(t.Context(), list[i], list[j])
		if err != nil {
			t.Fatal(err)
		}
		return o
	})
}

func TestGroups(t *testing.T) {
	tests := map[string]struct {
		sources string
		want    []Group
	}{
		"none":                                     {"", nil},
		"disjoint":                                 {"a:0-10 a:11-20", nil},
		"files overlap and no series does":         {"a:0-10,b:0-12 a:11-20,b:13-20", nil},
		"different series":                         {"a:0-10 b:0-10", nil},
		"one series, its shared time":              {"a:0-10,b:0-12 a:8-20,b:13-20", []Group{{[]int{0, 1}, 8, 10}}},
		"a millisecond":                            {"a:0-10 a:10-20", []Group{{[]int{0, 1}, 10, 10}}},
		"a chain is one group":                     {"a:0-10 a:9-20 a:19-30", []Group{{[]int{0, 1, 2}, 9, 20}}},
		"two groups and one alone":                 {"a:0-10 a:5-10 b:20-30 c:40-50 c:45-46", []Group{{[]int{0, 1}, 5, 10}, {[]int{3, 4}, 45, 46}}},
		"linked by a later one":                    {"a:0-10 b:0-10 a:3-4,b:5-6", []Group{{[]int{0, 1, 2}, 3, 6}}},
		"the older in time was written later":      {"a:8-20 a:0-10", []Group{{[]int{0, 1}, 8, 10}}},
		"a file inside another":                    {"a:0-100 a:40-50", []Group{{[]int{0, 1}, 40, 50}}},
		"the same time twice, another series once": {"a:5-5,b:0-1 a:5-5", []Group{{[]int{0, 1}, 5, 5}}},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			got := groupsOf(t, sources(tt.sources))
			if len(got) == 0 {
				got = nil
			}
			if diff := cmp.Diff(tt.want, got); diff != "" {
				t.Errorf("wrong groups (-want +got):\n%s", diff)
			}
		})
	}
}

// Sources of one template's different buckets hold different series, whatever
// their times: they are not even compared.
func TestGroupsOfBuckets(t *testing.T) {
	list := sources("a:0-10 a:0-10")
	list[0].File.Partition, list[1].File.Partition = "__name__~8=1", "__name__~8=2"
	Groups(list, func(i, j int) Overlap {
		t.Errorf("sources %d and %d are compared", i, j)
		return Overlap{}
	})
	list[1].File.Partition = "host~8=2"
	if len(groupsOf(t, list)) != 1 {
		t.Error("different templates are taken for different series")
	}
}

// TestSteps: whatever the sources, the first Count of each step hold every row on
// the near side of its cut, the last step holds all, and each step at most
// doubles the sources (times that are equal aside).
func TestSteps(t *testing.T) {
	rng := seed.Rand(t)
	for range 2000 {
		var list []*Source
		for range 1 + rng.IntN(12) {
			from := rng.Int64N(30)
			list = append(list, &Source{MinT: from, MaxT: from + rng.Int64N(8)})
		}
		desc := rng.IntN(2) == 0
		ordered := Order(list, desc)
		steps := Steps(ordered, desc)
		for i, s := range steps {
			for k, source := range ordered {
				outside := k >= s.Count
				if desc && outside && source.MaxT >= s.Cut || !desc && outside && source.MinT <= s.Cut {
					t.Fatalf("step %d of %+v (descending: %v) leaves out source %d, %+v, that reaches its cut", i, steps, desc, k, *source)
				}
			}
			if i > 0 && s.Count <= steps[i-1].Count {
				t.Fatalf("step %d of %+v adds nothing", i, steps)
			}
		}
		if last := steps[len(steps)-1]; last.Count != len(list) || last.Cut != MinTime && last.Cut != MaxTime {
			t.Fatalf("the last step of %+v is not everything", steps)
		}
	}
	list := sources("a:0-9 a:10-19 a:20-29 a:30-39 a:40-49 a:50-59 a:60-69 a:70-79 a:80-89")
	want := []Step{{Count: 1, Cut: 80}, {Count: 2, Cut: 70}, {Count: 4, Cut: 50}, {Count: 8, Cut: 10}, {Count: 9, Cut: MinTime}}
	if diff := cmp.Diff(want, Steps(Order(list, true), true)); diff != "" {
		t.Errorf("wrong steps (-want +got):\n%s", diff)
	}
}

func TestQuoting(t *testing.T) {
	if got := syntax.QuoteName(`a"; DROP`); got != `"a""; DROP"` {
		t.Errorf("identifier is %s", got)
	}
	if got := syntax.QuoteText(`o'clock`); got != `'o''clock'` {
		t.Errorf("text is %s", got)
	}
}

// TestLists: columns that differ by letter case alone are never in one scan, nor are different labels with one column name.
func TestLists(t *testing.T) {
	a, b := sources("a:0-1 a:2-3 a:4-5 a:6-7 a:8-9"), &View{}
	a[0].Names, a[1].Names, a[2].Names, a[3].Names = []string{"host"}, []string{"host", "job"}, []string{"Host"}, []string{"job"}
	for _, s := range a {
		s.Columns = s.Names
	}
	a[4].Names, a[4].Columns = []string{"job"}, []string{"Job"}
	got := b.lists(append(a, &Source{Path: "memory"}))
	var sizes []int
	for _, l := range got {
		sizes = append(sizes, len(l))
	}
	if diff := cmp.Diff([]int{2, 2, 1, 1}, sizes); diff != "" {
		t.Errorf("wrong scans (-want +got):\n%s", diff)
	}
}
