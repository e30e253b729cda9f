package promql

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/promql/querytest"
	"herringbone/storage/aggregate"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// steady holds twelve hours of a counter that grows by 1 each minute and of a
// gauge that is the minute, from 0:01 on.
func steady(t *testing.T) *seriestest.Memory {
	t.Helper()
	m := &seriestest.Memory{}
	for _, name := range []string{"c_total", "g"} {
		b := &series.Batch{Entries: []series.Entry{{Key: series.AppendKey(nil, labels.FromStrings("__name__", name)), Samples: 720}}}
		for i := range int64(720) {
			b.Samples = append(b.Samples, series.Sample{T: (i + 1) * querytest.Minute, V: float64(i + 1)})
		}
		if _, err := m.Append(t.Context(), series.DefaultTenant, b); err != nil {
			t.Fatal(err)
		}
	}
	return m
}

var bothResolutions = []aggregate.Resolution{{Millis: 5 * querytest.Minute}, {Millis: querytest.Hour}}

func aggregatedAPI(t *testing.T, d *querytest.Downsampled) http.Handler {
	return testAPI(t, d.Memory, func(o *Options) { o.Source, o.Aggregates = d, d }).Handler()
}

func TestChosenResolution(t *testing.T) {
	const far, near = "at=7200", "at=7260"
	dropped := []aggregate.Resolution{{Millis: 5 * querytest.Minute, SamplesDropped: true}, {Millis: querytest.Hour}}
	tests := map[string]struct {
		expr  string
		step  string // "": instant.
		times string
		limit string
		known []aggregate.Resolution
		want  string // What explain says, or an error.
	}{
		"the coarsest that is exact":                        {"sum(rate(c_total[1h]))", "3600", far, "", bothResolutions, "aggregates of 1h"},
		"a range of 5 minutes needs 5 minutes":              {"sum(rate(c_total[5m]))", "3600", far, "", bothResolutions, "aggregates of 5m (times and ranges are not aligned to 1h, only to 5m)"},
		"a step of 5 minutes, too":                          {"max_over_time(g[1h])", "300", far, "", bothResolutions, "aggregates of 5m (times and ranges are not aligned to 1h, only to 5m)"},
		"a step of a minute needs samples":                  {"max_over_time(g[1h])", "60", far, "", bothResolutions, "samples (times and ranges are not aligned to 5m, only to 1m)"},
		"a start off the grid needs samples":                {"max_over_time(g[1h])", "3600", near, "", bothResolutions, "samples (times and ranges are not aligned to 5m, only to 1m)"},
		"buckets as long as the windows allow":              {"avg_over_time(g[6h])", "7200", far, "", bothResolutions, "aggregates of 1h, combined to 2h"},
		"an instant query":                                  {"g", "", far, "", bothResolutions, "aggregates of 1h"},
		"a long instant window":                             {"increase(c_total[4h])", "", near, "", bothResolutions, "aggregates of 1h, with raw samples at both ends"},
		"a shorter instant window":                          {"increase(c_total[1h])", "", near, "step", bothResolutions, "aggregates of 5m, with raw samples at both ends"},
		"an instant window without raw ends":                {"increase(c_total[4h])", "", near, "", dropped, "aggregates of 5m, approximately (times and ranges are not aligned to 5m, only to 1m)"},
		"an instant window after a fallback":                {"histogram_stddev(increase(c_total[4h]))", "", near, "", bothResolutions, "samples (the Prometheus engine needs aligned windows)"},
		"an offset":                                         {"g offset 10m", "", far, "", bothResolutions, "aggregates of 5m (times and ranges are not aligned to 1h, only to 10m)"},
		"a time of its own":                                 {"g @ 7230", "3600", far, "", bothResolutions, "samples (times and ranges are not aligned to 5m, only to 2h30s)"},
		"a subquery's step":                                 {"max_over_time(g[50m:5m])", "60", near, "", bothResolutions, "aggregates of 5m (times and ranges are not aligned to 1h, only to 5m)"},
		"functions that look at each sample":                {"changes(g[1h])", "3600", far, "", bothResolutions, "samples (changes requires raw samples)"},
		"a plain range":                                     {"g[1h]", "", far, "", bothResolutions, "samples (the query returns raw samples)"},
		"raw":                                               {"max_over_time(g[1h])", "3600", far, "raw", bothResolutions, "samples (raw samples were requested)"},
		"raw, as Thanos writes it":                          {"max_over_time(g[1h])", "3600", far, "0s", bothResolutions, "samples (raw samples were requested)"},
		"a forced resolution":                               {"max_over_time(g[1h])", "60", far, "5m", bothResolutions, "aggregates of 5m, approximately (1h is coarser than max_source_resolution)"},
		"a forced resolution that fits":                     {"max_over_time(g[1h])", "3600", far, "1h", bothResolutions, "aggregates of 1h"},
		"auto is a fifth of the step":                       {"max_over_time(g[1h])", "1501", far, "auto", bothResolutions, "aggregates of 5m, approximately (1h is coarser than max_source_resolution)"},
		"auto with a short step":                            {"max_over_time(g[1h])", "300", far, "auto", bothResolutions, "samples (5m is coarser than max_source_resolution)"},
		"step with the range that Grafana uses":             {"rate(c_total[20m15s])", "1200", far, "step", bothResolutions, "aggregates of 5m, approximately (times and ranges are not aligned to 1h, only to 15s)"},
		"step with a short step":                            {"rate(c_total[1h])", "120", far, "step", bothResolutions, "samples (times and ranges are not aligned to 5m, only to 2m)"},
		"step with a short range":                           {"rate(c_total[1m])", "3600", far, "step", bothResolutions, "samples (times and ranges are not aligned to 5m, only to 1m)"},
		"step with a finer subquery":                        {"max_over_time(g[1h:1m])", "3600", far, "step", bothResolutions, "samples (times and ranges are not aligned to 5m, only to 1m)"},
		"step in an instant query":                          {"max_over_time(g[1h:7m])", "", near, "step", bothResolutions, "samples (times and ranges are not aligned to 5m, only to 7m)"},
		"step where raw samples are needed":                 {"irate(c_total[1h])", "3600", far, "step", bothResolutions, "samples (irate requires raw samples)"},
		"a forced resolution within a subquery":             {"max_over_time(g[1h:1m])", "3600", far, "1h", bothResolutions, "samples (times and ranges are not aligned to 5m, only to 1m)"},
		"a forced resolution that a subquery's range spans": {"max_over_time(rate(c_total[7m])[1h:1m])", "3600", far, "1h", bothResolutions, "aggregates of 5m, approximately (times and ranges are not aligned to 1h, only to 1m)"},
		"step with a coarser, unaligned subquery":           {"max_over_time(g[1h:7m])", "3600", far, "step", bothResolutions, "samples (times and ranges are not aligned to 5m, only to 7m)"},
		"nothing is aggregated":                             {"max_over_time(g[1h])", "3600", far, "", nil, "samples"},
		"samples were dropped, and it fits":                 {"max_over_time(g[1h])", "300", far, "", dropped, "aggregates of 5m (times and ranges are not aligned to 1h, only to 5m)"},
		"samples were dropped, and it does not fit":         {"max_over_time(g[1h])", "60", far, "", dropped, "aggregates of 5m, approximately (times and ranges are not aligned to 5m, only to 1m)"},
		"what is left cannot be made a coarser one":         {"max_over_time(g[1h])", "3600", far, "", []aggregate.Resolution{{Millis: 5 * querytest.Minute, SamplesDropped: true}, {Millis: 12 * querytest.Minute}}, "aggregates of 5m, combined to 1h"},
		"two resolutions use their common multiple":         {"max_over_time(g[1h])", "60", far, "", []aggregate.Resolution{{Millis: 5 * querytest.Minute, SamplesDropped: true}, {Millis: 12 * querytest.Minute, SamplesDropped: true}}, "aggregates of 1h, approximately (times and ranges are not aligned to 5m, only to 1m)"},
		"samples were dropped that the function needs":      {"stddev_over_time(g[1h])", "3600", far, "", dropped, "error: g: stddev_over_time requires raw samples, but part of the time range only has data downsampled to 5m"},
		"samples were dropped that were asked for":          {"max_over_time(g[1h])", "3600", far, "raw", dropped, "error: g: raw samples were requested, but part of the time range only has data downsampled to 5m; query a more recent time range"},
		"a word that is no resolution":                      {"g", "", far, "coarse", bothResolutions, `error: max_source_resolution must be a duration, "exact", "step", "raw" or "auto"`},
		"a label that looks like one of ours is a label":    {`g{__aggregates__="5m"}`, "", far, "", bothResolutions, "aggregates of 1h"},
	}
	d := &querytest.Downsampled{Memory: steady(t), Share: 10}
	h := aggregatedAPI(t, d)
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			d.Known = tt.known
			at := strings.TrimPrefix(tt.times, "at=")
			target := "/api/v1/explain?format=text&query=" + url.QueryEscape(tt.expr) + "&max_source_resolution=" + tt.limit
			if tt.step == "" {
				target += "&time=" + at
			} else {
				target += "&start=" + at + "&end=25200&step=" + tt.step
			}
			w := get(h, target)
			got, want := explainedFrom(w.Body.String()), tt.want
			if got != want {
				if text, ok := strings.CutPrefix(want, "error: "); !ok || w.Code/100 != 4 || !strings.Contains(strings.ReplaceAll(w.Body.String(), `\"`, `"`), text) {
					t.Errorf("%d: got %q, want %q:\n%s", w.Code, got, want, w.Body)
				}
			}
		})
	}
}

func TestDefaultResolution(t *testing.T) {
	d := &querytest.Downsampled{Memory: steady(t), Share: 10, Known: bothResolutions}
	a := testAPI(t, d.Memory, func(o *Options) { o.Source, o.Aggregates, o.MaxSourceResolution = d, d, "step" })
	const expr = "rate(c_total[20m15s])"
	for parameter, want := range map[string]bool{"": true, "exact": false} {
		w := get(a.Handler(), "/api/v1/query_range?start=7200&end=25200&step=1200&query="+expr+"&max_source_resolution="+parameter)
		if got := strings.Contains(w.Body.String(), "approximate"); w.Code != http.StatusOK || got != want {
			t.Errorf("max_source_resolution=%s: %d %s", parameter, w.Code, w.Body)
		}
	}
	err := a.Evaluate(t.Context(), series.DefaultTenant, expr, time.Unix(7200, 0), time.Unix(25200, 0), 20*time.Minute, func(_ parser.Value, w annotations.Annotations) error {
		return errors.Join(w.AsErrors()...)
	})
	if err != nil {
		t.Errorf("the default applies to rules: %v", err)
	}
}

// reportedChanges implements series.Changes with a fixed list.
type reportedChanges struct{ ranges []series.TimeRange }

func (c *reportedChanges) VersionOf(context.Context, series.Tenant) (series.Version, error) {
	return series.Version{}, nil
}

func (c *reportedChanges) ChangedSince(_ context.Context, _ series.Tenant, v series.Version, reads ...series.Query) (series.Version, [][]series.TimeRange, error) {
	return v, slices.Repeat([][]series.TimeRange{c.ranges}, len(reads)), nil
}

func TestApproximateResultsAreCached(t *testing.T) {
	d, changes := &querytest.Downsampled{Memory: steady(t), Share: 10, Known: bothResolutions[1:]}, &reportedChanges{}
	h := testAPI(t, d.Memory, func(o *Options) { o.Source, o.Aggregates, o.Changes, o.ResultsBytes = d, d, changes, 1<<20 }).Handler()
	query := func(parameters string) string {
		return get(h, "/api/v1/query_range?start=7260&end=36060&step=3600&query=max_over_time(g[1h15s])&max_source_resolution="+parameters).Body.String()
	}
	first, read := query("step"), d.Buckets.Load()
	if again := query("step"); again != first || !strings.Contains(again, "approximate") || d.Buckets.Load() != read {
		t.Errorf("read %d more aggregates, and got\n%s\nafter\n%s", d.Buckets.Load()-read, again, first)
	}
	if got, want := query("exact"), query("exact&nocache=1"); got != want {
		t.Errorf("an exact query got\n%s\nwant\n%s", got, want)
	}
	// The step at 05:01 reads the interval until 06:00, although its window ends earlier.
	late := series.Sample{T: 5*querytest.Hour + 30*querytest.Minute + 1, V: 9999}
	batch := &series.Batch{Entries: []series.Entry{{Key: series.AppendKey(nil, labels.FromStrings("__name__", "g")), Samples: 1}}, Samples: []series.Sample{late}}
	if _, err := d.Append(t.Context(), series.DefaultTenant, batch); err != nil {
		t.Fatal(err)
	}
	changes.ranges = []series.TimeRange{{MinT: late.T, MaxT: late.T}}
	if got, want := query("step"), query("step&nocache=1"); got != want || got == first {
		t.Errorf("after a late sample, got\n%s\nwant\n%s", got, want)
	}
}

func TestNoWarningForSeriesWithoutAggregates(t *testing.T) {
	h := aggregatedAPI(t, &querytest.Downsampled{Memory: steady(t), Share: 0, Known: bothResolutions})
	w := get(h, "/api/v1/query_range?start=7200&end=25200&step=1200&query=rate(c_total[20m15s])&max_source_resolution=step")
	if w.Code != http.StatusOK || strings.Contains(w.Body.String(), "approximate") {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

func explainedFrom(text string) string {
	_, after, _ := strings.Cut(text, "  from: ")
	line, _, _ := strings.Cut(after, "\n")
	return line
}

func TestApproximateAnswers(t *testing.T) {
	tests := map[string]struct {
		expr string
		at   int // Seconds.
		want string
	}{
		"rate goes by the times of first and last samples": {"rate(c_total[1h])", 7230, "0.01666"},
		"increase of a window shorter than a bucket":       {"increase(c_total[5m])", 7230, "5"},
		"count of a window shorter than a bucket":          {"count_over_time(g[5m])", 7200, "5"},
		"a selector sees the first sample of its interval": {"g", 7260, "121"},
		"timestamp": {"timestamp(g)", 7290, "7260"},
		"absent":    {"absent(g) or vector(7)", 9000, "7"},
		"the maximum covers every touched interval":         {"max_over_time(g[2h])", 7260, "180"},
		"the average weighs the intervals":                  {"sum(avg_over_time(g[1h])) + 1", 9000, "121.5"},
		"a window within an interval gets its rate":         {"rate(c_total[2m]) * 60", 9000, "1"},
		"last_over_time sees first and last samples":        {"last_over_time(g[2m])", 9000, "121"},
		"a function that makes long labels":                 {`label_join(rate(c_total[2m]) * 60, "a", ""` + strings.Repeat(`, "b"`, 30) + ")", 9000, "1"},
		"at a time of its own within arithmetic and a sign": {"-(g @ 7260)", 100, "-121"},
	}
	d := &querytest.Downsampled{Memory: steady(t), Share: 10, Known: []aggregate.Resolution{{Millis: querytest.Hour, SamplesDropped: true}}}
	h := aggregatedAPI(t, d)
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			w := get(h, fmt.Sprintf("/api/v1/query?query=%s&time=%d", url.QueryEscape(tt.expr), tt.at))
			_, value, _ := strings.Cut(w.Body.String(), fmt.Sprintf(`"value":[%d,"`, tt.at))
			value, _, _ = strings.Cut(value, `"`)
			if !strings.HasPrefix(value, tt.want) {
				t.Errorf("got %s, want %s: %s", value, tt.want, w.Body)
			}
			exact := tt.at%3600 == 0 && strings.Contains(tt.expr, "1h]")
			if warned := strings.Contains(w.Body.String(), "approximate result: "); warned == exact {
				t.Errorf("warned %v: %s", warned, w.Body)
			}
			if d.Selects.Load() > 0 {
				t.Error("samples were read")
			}
		})
	}
}

// Remote-read knows samples only: where they were dropped it must not answer with
// less as if that were all. Labels are no samples.
func TestRemoteReadOfDroppedSamplesIsAnError(t *testing.T) {
	d := &querytest.Downsampled{Memory: steady(t), Known: []aggregate.Resolution{{Millis: querytest.Hour}}}
	h := aggregatedAPI(t, d)
	for _, kind := range []prompb.ReadRequest_ResponseType{prompb.ReadRequest_SAMPLES, prompb.ReadRequest_STREAMED_XOR_CHUNKS} {
		d.Known[0].SamplesDropped = false
		if w := readRequest(t, h, kind); w.Code != http.StatusOK {
			t.Errorf("%s of what has its samples: %d %s", kind, w.Code, w.Body)
		}
		d.Known[0].SamplesDropped = true
		if w := readRequest(t, h, kind); w.Code != http.StatusUnprocessableEntity || !strings.Contains(w.Body.String(), "only has data downsampled to 1h") {
			t.Errorf("%s of dropped samples: %d %s", kind, w.Code, w.Body)
		}
	}
	if w := get(h, "/api/v1/series?match[]=g&start=0&end=7200"); w.Code != http.StatusOK || !strings.Contains(w.Body.String(), `"g"`) {
		t.Errorf("series of dropped samples: %d %s", w.Code, w.Body)
	}
}

// vanishing drops samples between choosing and answering.
type vanishing struct{ *querytest.Downsampled }

func (v vanishing) Select(ctx context.Context, tenant series.Tenant, q series.Query) (series.Set, error) {
	v.Known = []aggregate.Resolution{{Millis: querytest.Hour, SamplesDropped: true}}
	return v.Downsampled.Select(ctx, tenant, q)
}

func TestSamplesDroppedMeanwhileAreAnError(t *testing.T) {
	v := vanishing{&querytest.Downsampled{Memory: steady(t)}}
	h := testAPI(t, v.Memory, func(o *Options) { o.Source, o.Aggregates = v, v }).Handler()
	if w := get(h, "/api/v1/query?query=g&time=7260"); w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), "try again") {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

func (v vanishing) SelectAggregates(ctx context.Context, tenant series.Tenant, q aggregate.Query) (aggregate.Set, error) {
	v.Known = []aggregate.Resolution{{Millis: querytest.Hour, SamplesDropped: true}}
	return v.Downsampled.SelectAggregates(ctx, tenant, q)
}

func TestRawEndsDroppedMeanwhileAreAnError(t *testing.T) {
	v := vanishing{&querytest.Downsampled{Memory: steady(t), Known: bothResolutions}}
	h := testAPI(t, v.Memory, func(o *Options) { o.Source, o.Aggregates = v, v }).Handler()
	if w := get(h, "/api/v1/query?query=sum_over_time(g[6h])&time=36060"); w.Code != http.StatusServiceUnavailable {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

func TestErrorsOfAggregates(t *testing.T) {
	for _, kind := range []error{series.ErrCorrupt, series.ErrNotReady} {
		want := map[error]int{series.ErrCorrupt: 500, series.ErrNotReady: 503}[kind]
		broken := brokenAggregates{&querytest.Downsampled{Memory: steady(t), Known: bothResolutions}, kind}
		h := testAPI(t, broken.Memory, func(o *Options) { o.Aggregates = broken }).Handler()
		if w := get(h, "/api/v1/query?query=g&time=7200"); w.Code != want {
			t.Errorf("%v: %d %s", kind, w.Code, w.Body)
		}
	}
}

type brokenAggregates struct {
	*querytest.Downsampled
	err error
}

func (b brokenAggregates) SelectAggregates(context.Context, series.Tenant, aggregate.Query) (aggregate.Set, error) {
	return nil, fmt.Errorf("file x: %w", b.err)
}

func TestReceiptsOfDeletes(t *testing.T) {
	ids, cleaned := 0, 0
	h := testAPI(t, filled(t), func(o *Options) {
		o.Delete = oneByOne(func(_ context.Context, _ series.Tenant, _, _ int64, ms []*labels.Matcher) (string, error) {
			if ms[0].Value == "bad" {
				return "", fmt.Errorf("bad: %w", series.ErrInvalid)
			}
			ids++
			return fmt.Sprint("id", ids), nil
		})
		o.CleanTombstones = func(context.Context) error {
			cleaned++
			if cleaned > 1 {
				return errors.New("no")
			}
			return nil
		}
	}).Handler()
	w := post(h, "/api/v1/admin/tsdb/delete_series?match[]=up&match[]=lat", nil)
	if diff := cmp.Diff([]string{"id1", "id2"}, w.Header()[receiptHeader]); diff != "" || w.Code != http.StatusNoContent || w.Body.Len() > 0 {
		t.Errorf("%d %s %s", w.Code, w.Body, diff)
	}
	w = post(h, "/api/v1/admin/tsdb/delete_series?match[]=up&match[]=bad", nil)
	if diff := cmp.Diff([]string{"id3"}, w.Header()[receiptHeader]); diff != "" || w.Code != http.StatusBadRequest {
		t.Errorf("%d %s %s", w.Code, w.Body, diff)
	}
	if w := post(h, "/api/v1/admin/tsdb/clean_tombstones", nil); w.Code != http.StatusNoContent || cleaned != 1 {
		t.Errorf("%d %s", w.Code, w.Body)
	}
	if w := post(h, "/api/v1/admin/tsdb/clean_tombstones", nil); w.Code != http.StatusInternalServerError {
		t.Errorf("%d %s", w.Code, w.Body)
	}
	off := testAPI(t, filled(t), nil).Handler()
	if w := post(off, "/api/v1/admin/tsdb/clean_tombstones", nil); w.Code != 404 || !strings.Contains(w.Body.String(), "admin APIs disabled") {
		t.Errorf("admin off: %d %s", w.Code, w.Body)
	}
}
