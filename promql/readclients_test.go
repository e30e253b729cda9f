package promql

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/storage/remote"
	"github.com/prometheus/prometheus/tsdb/chunkenc"

	"herringbone/promql/queryable"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// This file tests remote read with the querier of a Prometheus server, which has external labels and sends hints.

func forEachResponseType(t *testing.T, test func(*testing.T, prompb.ReadRequest_ResponseType)) {
	for _, kind := range []prompb.ReadRequest_ResponseType{prompb.ReadRequest_SAMPLES, prompb.ReadRequest_STREAMED_XOR_CHUNKS} {
		t.Run(kind.String(), func(t *testing.T) { test(t, kind) })
	}
}

// prometheusRead is a Select of the metric load by a Prometheus server.
type prometheusRead struct {
	external []string
	matchers []*labels.Matcher
	function string
	params   string // Of the URL.
}

// from returns one line for each series, in the order in which Prometheus gets them.
func (r prometheusRead) from(t *testing.T, a *API, kind prompb.ReadRequest_ResponseType) (lines []string) {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		req.URL.RawQuery = r.params
		a.Handler().ServeHTTP(w, req)
	}))
	defer server.Close()
	q, err := remote.NewSampleAndChunkQueryableClient(readClient(t, server, kind), labels.FromStrings(r.external...), nil, true, nil).Querier(0, 100)
	if err != nil {
		t.Fatal(err)
	}
	matchers := append([]*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, labels.MetricName, "load")}, r.matchers...)
	set := q.Select(t.Context(), true, &storage.SelectHints{End: 100, Func: r.function}, matchers...)
	for set.Next() {
		line := set.At().Labels().DropReserved(func(name string) bool { return name == labels.MetricName }).String()
		it := set.At().Iterator(nil)
		for it.Next() != chunkenc.ValNone {
			at, v := it.At()
			line += fmt.Sprintf(" %v@%d", v, at)
		}
		if err := it.Err(); err != nil {
			t.Fatal(err)
		}
		lines = append(lines, line)
	}
	if err := set.Err(); err != nil {
		t.Fatal(err)
	}
	return lines
}

// pairSeries holds deduplicated series of two HA pairs, and series that were stored with their replica label.
func pairSeries(t *testing.T) *seriestest.Memory {
	m, b := &seriestest.Memory{}, &series.Batch{}
	add := func(cluster, host, replica string, samples ...series.Sample) {
		ls := labels.NewBuilder(labels.FromStrings(labels.MetricName, "load", "cluster", cluster, "host", host)).Set("__replica__", replica).Labels()
		b.Entries = append(b.Entries, series.Entry{Key: series.AppendKey(nil, ls), Samples: int32(len(samples))})
		b.Samples = append(b.Samples, samples...)
	}
	add("europe", "1", "", series.Sample{T: 30, V: 1})
	add("europe", "3", "", series.Sample{T: 20, V: 2}, series.Sample{T: 30, V: 2})
	add("europe", "2", "a", series.Sample{T: 10, V: 3})
	add("europe", "3", "a", series.Sample{T: 10, V: 4}, series.Sample{T: 20, V: 4})
	add("asia", "4", "", series.Sample{T: 30, V: 5})
	if _, err := m.Append(t.Context(), series.DefaultTenant, b); err != nil {
		t.Fatal(err)
	}
	return m
}

func TestRemoteReadListsSeries(t *testing.T) {
	a := testAPI(t, pairSeries(t), nil)
	forEachResponseType(t, func(t *testing.T, kind prompb.ReadRequest_ResponseType) {
		want := []string{`{__replica__="a", host="2"}`, `{__replica__="a", host="3"}`, `{host="1"}`, `{host="3"}`}
		if diff := cmp.Diff(want, prometheusRead{external: []string{"cluster", "europe"}, function: "series"}.from(t, a, kind)); diff != "" {
			t.Error(diff)
		}
	})
}

func TestRemoteReadByHAPair(t *testing.T) {
	replica := func(name string) []string { return []string{"cluster", "europe", "__replica__", name} }
	for name, tt := range map[string]struct {
		read      prometheusRead
		noTracker bool
		want      []string
	}{
		"deduplicated series of the same cluster": {
			read: prometheusRead{external: replica("b")},
			want: []string{`{host="1"} 1@30`, `{host="3"} 2@20 2@30`},
		},
		"the replica's own series are merged and in order": {
			read: prometheusRead{external: replica("a")},
			want: []string{`{host="1"} 1@30`, `{host="2"} 3@10`, `{host="3"} 4@10 4@20 2@30`},
		},
		"series lookup": {
			read: prometheusRead{external: replica("a"), function: "series"},
			want: []string{`{host="1"}`, `{host="2"}`, `{host="3"}`},
		},
		"without the tracker": {
			read: prometheusRead{external: replica("a")}, noTracker: true,
			want: []string{`{host="2"} 3@10`, `{host="3"} 4@10 4@20`},
		},
		"a regular expression matches stored labels": {
			read: prometheusRead{external: replica("b"), matchers: []*labels.Matcher{labels.MustNewMatcher(labels.MatchRegexp, "__replica__", "a")}},
			want: []string{`{__replica__="a", host="2"} 3@10`, `{__replica__="a", host="3"} 4@10 4@20`},
		},
		"a restriction matches stored labels": {
			read: prometheusRead{external: replica("a"), params: "extra_label=__replica__=a"},
			want: []string{`{host="2"} 3@10`, `{host="3"} 4@10 4@20`},
		},
	} {
		t.Run(name, func(t *testing.T) {
			a := testAPI(t, pairSeries(t), func(o *Options) {
				o.Scope = scopeFromURL
				if !tt.noTracker {
					o.ReadReplicaLabel = "__replica__"
				}
			})
			forEachResponseType(t, func(t *testing.T, kind prompb.ReadRequest_ResponseType) {
				if diff := cmp.Diff(tt.want, tt.read.from(t, a, kind)); diff != "" {
					t.Error(diff)
				}
			})
		})
	}
}

// scopeFromURL restricts a request by its parameters. The selectors of a token end up in the same filter.
func scopeFromURL(r *http.Request) (series.TenantSet, restrict.Filter, error) {
	filter, err := NarrowFilter(restrict.Filter{}, r.URL.Query())
	return series.TenantSet{series.DefaultTenant}, filter, err
}

func TestReplicaLabelIsOrdinaryOutsideRemoteRead(t *testing.T) {
	h := testAPI(t, pairSeries(t), func(o *Options) { o.ReadReplicaLabel = "__replica__" }).Handler()
	selector := url.QueryEscape(`load{__replica__="a"}`)
	for _, target := range []string{"query?time=1&query=", "query_range?start=1&end=2&step=1&query=", "series?match[]=", "export?match[]="} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/api/v1/"+target+selector, nil))
		if body := w.Body.String(); strings.Count(body, `"host"`) != 2 || strings.Count(body, `"__replica__":"a"`) != 2 {
			t.Errorf("%s: want the two series with the label, got %d %s", target, w.Code, body)
		}
	}
}

// herringbone export uses remote read too.
func TestOwnCommandsMatchTheStoredReplicaLabel(t *testing.T) {
	a := testAPI(t, pairSeries(t), func(o *Options) { o.ReadReplicaLabel = "__replica__" })
	read := prometheusRead{matchers: []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "__replica__", "a")}, function: queryable.StartTimes}
	want := []string{`{__replica__="a", cluster="europe", host="2"} 3@10`, `{__replica__="a", cluster="europe", host="3"} 4@10 4@20`}
	if diff := cmp.Diff(want, read.from(t, a, prompb.ReadRequest_STREAMED_XOR_CHUNKS)); diff != "" {
		t.Error(diff)
	}
}
