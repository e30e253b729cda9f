package promql

import (
	gocmp "cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"
	apiv1 "github.com/prometheus/prometheus/web/api/v1"

	"herringbone/internal/seed"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

func TestCardinality(t *testing.T) {
	m := &seriestest.Memory{}
	now := time.Now().UnixMilli()
	for i := range 3 {
		appendOne(t, m, labels.FromStrings("__name__", "up", "job", fmt.Sprint("job", i)), now)
	}
	appendOne(t, m, labels.FromStrings("__name__", "x"), now)
	appendOne(t, m, labels.FromStrings("__name__", "old"), now-2*time.Hour.Milliseconds())
	var got struct {
		Data struct {
			HeadStats                                             struct{ NumSeries, NumLabelPairs int }
			SeriesCountByMetricName, LabelValueCountByLabelName   []map[string]any
			MemoryInBytesByLabelName, SeriesCountByLabelValuePair []map[string]any
		}
	}
	w := get(testAPI(t, m, nil).Handler(), "/api/v1/status/tsdb?limit=2")
	if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil {
		t.Fatal(err)
	}
	stat := func(name string, n float64) map[string]any { return map[string]any{"name": name, "value": n} }
	want := got
	want.Data.HeadStats.NumSeries, want.Data.HeadStats.NumLabelPairs = 4, 5
	want.Data.SeriesCountByMetricName = []map[string]any{stat("up", 3), stat("x", 1)}
	want.Data.LabelValueCountByLabelName = []map[string]any{stat("job", 3), stat("__name__", 2)}
	want.Data.MemoryInBytesByLabelName = []map[string]any{stat("job", 12), stat("__name__", 7)}
	want.Data.SeriesCountByLabelValuePair = []map[string]any{stat("__name__=up", 3), stat("__name__=x", 1)}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s\n%s", diff, w.Body)
	}
}

// TestCardinalityOfPeers: what VictoriaMetrics and Mimir are asked.
func TestCardinalityOfPeers(t *testing.T) {
	m := &seriestest.Memory{}
	now := time.Now()
	for i := range 3 {
		appendOne(t, m, labels.FromStrings("__name__", "up", "job", fmt.Sprint("job", i%2), "i", fmt.Sprint(i)), now.UnixMilli())
	}
	appendOne(t, m, labels.FromStrings("__name__", "x"), now.UnixMilli())
	old := now.AddDate(0, 0, -3)
	appendOne(t, m, labels.FromStrings("__name__", "old"), old.UnixMilli())
	h := testAPI(t, m, nil).Handler()
	for query, want := range map[string]string{
		"status/tsdb?topN=1&focusLabel=job":                               `"totalSeries":4,"totalLabelValuePairs":7,"seriesCountByLabelName":[{"name":"__name__","value":4}],"seriesCountByFocusLabelValue":[{"name":"job0","value":2}]`,
		"status/tsdb?match[]=x&match[]={__name__=~%22x|up%22,i!=%220%22}": `"totalSeries":3,`,
		"status/tsdb?date=" + old.UTC().Format(time.DateOnly):             `"seriesCountByMetricName":[{"name":"old","value":1}]`,
		"status/tsdb?date=yesterday":                                      `"errorType":"bad_data"`,
		"status/tsdb?match[]={":                                           `"errorType":"bad_data"`,
		"cardinality/label_names?limit=1":                                 `{"label_values_count_total":7,"label_names_count":3,"cardinality":[{"label_name":"i","label_values_count":3}]}`,
		"cardinality/label_names?limit=501":                               `"errorType":"bad_data"`,
		"cardinality/label_names?count_method=x":                          `"errorType":"bad_data"`,
		"cardinality/label_values?label_names[]=none&label_names[]=job&selector=up": `{"series_count_total":3,"labels":[{"label_name":"job","label_values_count":2,"series_count":3,"cardinality":[{"label_value":"job0","series_count":2},{"label_value":"job1","series_count":1}]},` +
			`{"label_name":"none","label_values_count":0,"series_count":0,"cardinality":[]}]}`,
		"cardinality/label_values":                                      `"errorType":"bad_data"`,
		"cardinality/active_series?selector={job=%22job1%22}":           `{"data":[{"__name__":"up","i":"1","job":"job1"}]}`,
		"cardinality/active_series?selector={job=%22job1%22,i=%220%22}": `{"data":[]}`,
		"cardinality/active_series":                                     `"errorType":"bad_data"`,
	} {
		if got := get(h, "/api/v1/"+query).Body.String(); !strings.Contains(got, want) {
			t.Errorf("%s: %s\nwant %s", query, got, want)
		}
	}
}

func TestOnlyRequestsForAWholeTenantGetTheCountsOfTheStore(t *testing.T) {
	m := &seriestest.Memory{}
	now := time.Now()
	appendOne(t, m, labels.FromStrings("__name__", "selected", "team", "a"), now.UnixMilli())
	active := &series.Cardinality{Series: 1, Labels: map[string][]series.ValueCount{"__name__": {{Value: "active", Series: 1}}}}
	teamA := restrict.New([]*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "team", "a")})
	one := series.TenantSet{series.DefaultTenant}
	const values = "cardinality/label_values?label_names[]=__name__"
	for name, c := range map[string]struct {
		query   string
		tenants series.TenantSet
		filter  restrict.Filter
		counts  *series.Cardinality
		want    string
	}{
		"status":                 {query: "status/tsdb", tenants: one, counts: active, want: "active"},
		"values":                 {query: values, tenants: one, counts: active, want: "active"},
		"match[]":                {query: "status/tsdb?match[]=selected", tenants: one, counts: active, want: "selected"},
		"selector":               {query: values + "&selector=selected", tenants: one, counts: active, want: "selected"},
		"date":                   {query: "status/tsdb?date=" + now.UTC().Format(time.DateOnly), tenants: one, counts: active, want: "selected"},
		"label restriction":      {query: "status/tsdb", tenants: one, filter: teamA, counts: active, want: "selected"},
		"several tenants":        {query: "status/tsdb", tenants: series.TenantSet{series.DefaultTenant, "other"}, counts: active, want: "selected"},
		"the store cannot count": {query: "status/tsdb", tenants: one, want: "selected"},
	} {
		api := testAPI(t, m, func(o *Options) {
			o.Scope = func(*http.Request) (series.TenantSet, restrict.Filter, error) { return c.tenants, c.filter, nil }
			o.CountActiveSeries = func(context.Context, series.Tenant, []string) (*series.Cardinality, error) { return c.counts, nil }
		})
		if got := get(api.Handler(), "/api/v1/"+c.query).Body.String(); !strings.Contains(got, `"`+c.want+`"`) {
			t.Errorf("%s: got %s, want the metric %q", name, got, c.want)
		}
	}
}

// Counts are those of a plain count, whatever order labels and values come in, and however
// many are as great as the least that is shown.
func TestCardinalityOfManySeries(t *testing.T) {
	seed := seed.For(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	c, pairs := census{names: map[string]*valueCounts{}}, map[string]uint64{}
	const count = 5000
	for range count {
		b := labels.NewScratchBuilder(4)
		b.Add("__name__", fmt.Sprint("m", rng.IntN(3)))
		for i, values := range []int{2, 30, 1 << 30} {
			if rng.IntN(3) > 0 {
				b.Add(fmt.Sprint("label", i), fmt.Sprint(rng.IntN(values)))
			}
		}
		b.Sort()
		ls := b.Labels()
		c.add(ls)
		ls.Range(func(l labels.Label) { pairs[l.Name+"="+l.Value]++ })
	}
	want := make([]apiv1.TSDBStat, 0, len(pairs))
	for name, n := range pairs {
		want = append(want, apiv1.TSDBStat{Name: name, Value: n})
	}
	slices.SortFunc(want, func(a, b apiv1.TSDBStat) int {
		return gocmp.Or(-gocmp.Compare(a.Value, b.Value), gocmp.Compare(a.Name, b.Name))
	})
	for _, limit := range []int{1, 20, 200, len(want), len(want) + 1} {
		got := prometheusStatus(c.cardinality(), 0, 1, limit)
		if got.HeadStats.NumSeries != count || got.HeadStats.NumLabelPairs != len(pairs) {
			t.Errorf("seed %d: %+v, want %d series and %d pairs", seed, got.HeadStats, count, len(pairs))
		}
		if diff := cmp.Diff(want[:min(limit, len(want))], got.SeriesCountByLabelValuePair); diff != "" {
			t.Errorf("seed %d, limit %d (-want +got):\n%s", seed, limit, diff)
		}
	}
}

func appendOne(tb testing.TB, m *seriestest.Memory, ls labels.Labels, at int64) {
	tb.Helper()
	b := &series.Batch{Entries: []series.Entry{{Key: series.AppendKey(nil, ls), Samples: 1}}, Samples: []series.Sample{{T: at, V: 1}}}
	if _, err := m.Append(context.Background(), series.DefaultTenant, b); err != nil {
		tb.Fatal(err)
	}
}

// Without a selector, the meaning must not depend on whether the store can count from its index.
func TestCardinalitySelectsActiveSeries(t *testing.T) {
	m, now := &seriestest.Memory{}, time.Now()
	appendOne(t, m, labels.FromStrings("__name__", "active"), now.UnixMilli())
	appendOne(t, m, labels.FromStrings("__name__", "idle"), now.Add(-45*time.Minute).UnixMilli())
	h := testAPI(t, m, func(o *Options) { o.SeriesIdle = 30 * time.Minute }).Handler()
	for query, want := range map[string]struct {
		series uint64
		window time.Duration
	}{"": {1, 30 * time.Minute}, "?match[]=active&match[]=idle": {2, time.Hour}} {
		var got struct{ Data apiv1.TSDBStatus }
		if err := json.Unmarshal(get(h, "/api/v1/status/tsdb"+query).Body.Bytes(), &got); err != nil {
			t.Fatal(err)
		}
		if head := got.Data.HeadStats; head.NumSeries != want.series || head.MaxTime-head.MinTime != want.window.Milliseconds() {
			t.Errorf("%q: got %+v, want %+v", query, head, want)
		}
	}
}
