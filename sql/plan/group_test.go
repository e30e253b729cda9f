package plan

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/block"
	"herringbone/storage/manifest"
)

func ref(minT, maxT int64, pairs ...string) block.Ref {
	return block.RefOf(labels.FromStrings(append([]string{"__name__", "m"}, pairs...)...), 1, minT, maxT)
}

func tombstone(id string, minT, maxT int64, matchers ...*labels.Matcher) *manifest.Tombstone {
	return &manifest.Tombstone{ID: id, MinT: minT, MaxT: maxT, Matchers: matchers}
}

// maskedFile has series of the metric m, of which mask hides something.
func maskedFile(mask manifest.Mask, refs ...block.Ref) *Source {
	return &Source{File: &manifest.File{MinT: 0, MaxT: 1000}, Columns: []string{"job"}, Names: []string{"job"}, Masked: NewMasked(mask, slices.Values(refs))}
}

func TestHiddenRows(t *testing.T) {
	const first, last = math.MinInt64, math.MaxInt64
	is, isNot, like, unlike := labels.MatchEqual, labels.MatchNotEqual, labels.MatchRegexp, labels.MatchNotRegexp
	match := labels.MustNewMatcher
	refs := []block.Ref{ref(0, 1000, "job", "a"), ref(0, 1000, "job", "b", "zone", "x"), ref(0, 1000, "zone", "x")}
	except := tombstone("x", first, last, match(is, "__name__", "m"))
	except.Except = [][]*labels.Matcher{{match(is, "job", "a"), match(isNot, "env", "x")}, {match(is, "job", "b")}}
	tests := map[string]struct {
		mask    manifest.Mask
		columns string
		want    []string
	}{
		"nothing of these series":             {manifest.Mask{tombstone("x", first, last, match(is, "job", "z"))}, "", nil},
		"not in their time":                   {manifest.Mask{tombstone("x", 1001, last, match(is, "job", "a"))}, "", nil},
		"all series: labels need not be read": {manifest.Mask{tombstone("x", 500, last, match(is, "__name__", "m"))}, "", []string{"500 "}},
		"a label that a series has not":       {manifest.Mask{tombstone("x", 0, last, match(is, "job", ""))}, "l2", []string{"0 NULL::VARCHAR"}},
		"an expression":                       {manifest.Mask{tombstone("x", 0, 10, match(like, "job", "(?i)A"))}, "l2", []string{"0 'a'"}},
		"many series of one value":            {manifest.Mask{tombstone("x", 0, last, match(is, "zone", "x"))}, "l3", []string{"0 'x'"}},
		"a label that no series of them has":  {manifest.Mask{tombstone("x", 0, last, match(unlike, "job", "a"), match(is, "Job", ""))}, "l2", []string{"0 'b'", "0 NULL::VARCHAR"}},
		"exceptions":                          {manifest.Mask{except}, "l2", []string{"-9223372036854775808 NULL::VARCHAR"}},
		"two":                                 {manifest.Mask{tombstone("x", 0, last, match(is, "job", "a")), tombstone("y", 5, last, match(is, "job", "b"))}, "l2", []string{"0 'a'", "5 'b'"}},
		"labels of one that hides nothing":    {manifest.Mask{tombstone("x", 0, last, match(is, "job", "a")), tombstone("y", 0, last, match(is, "zone", "z"))}, "l2", []string{"0 'a'"}},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			v := &View{Table: MetricTable(manifest.Table{Metric: "m", Labels: []string{"job", "zone"}})}
			columns, rows := v.hiddenRows([]*Source{maskedFile(tt.mask, refs...)})
			var got []string
			for _, r := range rows {
				got = append(got, fmt.Sprintf("%d %s", r.minT, r.values))
			}
			if diff := cmp.Diff(tt.want, got); diff != "" || strings.Join(columns, " ") != tt.columns {
				t.Errorf("columns %v (-want +got):\n%s", columns, diff)
			}
		})
	}
}

// A file that was written after the tombstone, or that holds nothing of it, is
// not asked for its columns, and keeps its rows.
func TestTombstonesOfSomeFiles(t *testing.T) {
	hit := manifest.Mask{tombstone("x", math.MinInt64, math.MaxInt64, labels.MustNewMatcher(labels.MatchEqual, "job", "a"))}
	hidden, other := maskedFile(hit, ref(0, 1000, "job", "a"), ref(0, 1000)), &Source{File: &manifest.File{MinT: 0, MaxT: 1000}}
	v := &View{Table: MetricTable(manifest.Table{Metric: "m", Labels: []string{"job"}})}
	got := v.shown("SCAN", []*Source{other, hidden, hidden, other, hidden}, 10, "t", "t")
	want := "SELECT * FROM (SCAN) m ANTI JOIN (SELECT TIMESTAMPTZ '0001-01-01 00:00:00.000+00' AS a, TIMESTAMPTZ '9999-12-31 23:59:59.999+00' AS b, " +
		"'a' AS l2, unnest([11, 14]) AS f, unnest([12, 14]) AS g) h " +
		"ON m.t >= h.a AND m.t <= h.b AND m.l2 IS NOT DISTINCT FROM h.l2 AND m.r >= h.f AND m.r <= h.g"
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if got := v.shown("SCAN", []*Source{other, other}, 0, "t", "t"); got != "SCAN" {
		t.Errorf("without tombstones: %s", got)
	}
	if parts := byMask([]*Source{other, hidden, other}); len(parts[0]) != 2 || len(parts[1]) != 1 {
		t.Errorf("%v", parts)
	}
}

func shownRefs(m *Masked, refs []block.Ref, minT, maxT int64) (shown []block.Ref) {
	for _, r := range refs {
		if m.Shows(r, minT, maxT) {
			shown = append(shown, r)
		}
	}
	return shown
}

func TestShownSeries(t *testing.T) {
	refs := []block.Ref{ref(0, 1000, "job", "a"), ref(0, 400, "job", "b"), ref(600, 1000)}
	for i := range refs {
		refs[i].Number = int32(i)
	}
	m := NewMasked(manifest.Mask{
		tombstone("x", 0, 500, labels.MustNewMatcher(labels.MatchRegexp, "job", ".*")),
		tombstone("y", 501, 900, labels.MustNewMatcher(labels.MatchEqual, "job", "a")),
	}, slices.Values(refs))
	for _, tt := range []struct {
		minT, maxT int64
		want       []block.Ref
	}{
		{math.MinInt64, math.MaxInt64, []block.Ref{refs[0], refs[2]}},
		{0, 900, []block.Ref{refs[2]}},
		{300, 500, []block.Ref{refs[2]}},
	} {
		if diff := cmp.Diff(tt.want, shownRefs(m, refs, tt.minT, tt.maxT), cmp.Comparer(labels.Equal), cmpopts.EquateComparable(block.Ref{})); diff != "" {
			t.Errorf("%d to %d (-want +got):\n%s", tt.minT, tt.maxT, diff)
		}
	}
	if got := shownRefs(nil, refs, 0, 1); len(got) != 3 {
		t.Errorf("no mask: %v", got)
	}
}

func TestAggregateColumns(t *testing.T) {
	table := AggregateTable(manifest.Table{Metric: "m", Labels: []string{"First", "job", "min", "value"}}, 300_000)
	var got []string
	for _, c := range table.Columns {
		got = append(got, c.Name+" "+c.Type())
	}
	want := []string{
		"time TIMESTAMPTZ", "count BIGINT", "min DOUBLE", "max DOUBLE", "sum DOUBLE", "first DOUBLE", "last DOUBLE", "first_time TIMESTAMPTZ",
		"last_time TIMESTAMPTZ", "increase_within DOUBLE", "job VARCHAR", "label_First VARCHAR", "label_min VARCHAR", "label_value VARCHAR",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}
