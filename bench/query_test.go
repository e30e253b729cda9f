package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"herringbone/bench/workload"
	"herringbone/storage/series"
)

// rangeEnds are the ends of the ranges that were asked for, by query, in the order of
// asking.
func (o *oracle) rangeEnds(t *testing.T) map[string][]string {
	t.Helper()
	ends := map[string][]string{}
	for _, text := range o.asked {
		u, err := url.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		q := u.Query()
		ends[q.Get("query")] = append(ends[q.Get("query")], q.Get("end"))
	}
	return ends
}

func TestDashboards(t *testing.T) {
	for name, refresh := range map[string]bool{"the same again": false, "refreshed": true} {
		t.Run(name, func(t *testing.T) {
			a, b := &oracle{value: "1"}, &oracle{value: "2"}
			o := testQuery(t, a, b)
			o.Dashboards = DashboardOptions{Enabled: true, Clients: 1, Time: time.Second, Refresh: refresh}
			var out bytes.Buffer
			if err := dashboards(context.Background(), o, &out); err != nil {
				t.Fatal(err)
			}
			if got := strings.Count(out.String(), "\n"); got < 5 || !strings.Contains(out.String(), "queries/s") {
				t.Errorf("the report is\n%s", out.String())
			}
			for _, o := range []*oracle{a, b} {
				o.asked = o.asked[:len(o.asked)-8*len(dashboardRanges)] // Without the final check.
				ends := o.rangeEnds(t)
				if len(ends) != 8 {
					t.Fatalf("%d queries were asked, want 8", len(ends))
				}
				for query, list := range ends {
					if moved := list[0] != list[len(list)-1]; len(list) < 2 || moved != refresh {
						t.Errorf("%s was asked %d times, ranges that move: %v", query, len(list), moved)
					}
				}
			}
		})
	}
}

func TestDashboardsReportErrors(t *testing.T) {
	o := testQuery(t, &oracle{value: "1", fail: "/api/v1/query_range"}, &oracle{value: "2"})
	o.Dashboards = DashboardOptions{Enabled: true, Clients: 2, Time: time.Second}
	var out bytes.Buffer
	if err := dashboards(context.Background(), o, &out); err == nil || !strings.Contains(err.Error(), "too many samples") {
		t.Errorf("error %v", err)
	}
	if !strings.Contains(out.String(), "dashboards of t1: ") {
		t.Errorf("the report is\n%s", out.String())
	}
}

// writable takes writes as well.
type writable struct {
	oracle
	writes atomic.Int64
}

func (w *writable) ServeHTTP(res http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/api/v1/write" {
		w.writes.Add(1)
		return
	}
	w.oracle.ServeHTTP(res, r)
}

func TestDashboardsReachToNewSamples(t *testing.T) {
	w := &writable{oracle: oracle{value: "1"}}
	s := httptest.NewServer(w)
	defer s.Close()
	o := defaultQueryOptions()
	o.Load = testLoad()
	o.Targets = []workload.Target{{Name: "t", URL: s.URL}}
	o.Dashboards = DashboardOptions{Enabled: true, Clients: 1, Time: time.Second, Refresh: true, Writes: 100_000}
	var out bytes.Buffer
	if err := dashboards(t.Context(), o, &out); err != nil {
		t.Fatal(err)
	}
	if w.writes.Load() == 0 || !strings.Contains(out.String(), "acknowledged after") {
		t.Errorf("%d writes, and the report is\n%s", w.writes.Load(), out.String())
	}
	a, err := newArriving(o.Load, 100, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	for i := range a.steps {
		a.steps[i].Store(int64(9 + i))
	}
	v := viewers{QueryOptions: o, arriving: a}
	if got, want := v.end(time.Minute, 0), o.Load.End().Add(2*time.Minute); !got.Equal(want) {
		t.Errorf("with 9 steps of 15s written a range ends at %v, want %v", got, want)
	}
	o.Load.Start = time.Now().Add(-o.Load.Duration)
	if err := dashboards(t.Context(), o, &out); !errors.Is(err, series.ErrInvalid) {
		t.Errorf("samples of the future: %v", err)
	}
}

func TestDifference(t *testing.T) {
	vector := func(results string) string {
		return `{"status":"success","data":{"resultType":"vector","result":[` + results + `]}}`
	}
	list := func(items string) string { return `{"status":"success","data":[` + items + `]}` }
	a := `{"metric":{"x":"1","y":"2"},"value":[10,"1"]}`
	b := `{"metric":{"x":"2"},"value":[10,"NaN"]}`
	tests := map[string]struct {
		left, right string
		same        bool
	}{
		"equal":                         {vector(a), vector(a), true},
		"order of series and labels":    {vector(a + "," + b), vector(b + "," + `{"value":[10,"1"],"metric":{"y":"2","x":"1"}}`), true},
		"last digits of a sum":          {vector(a), vector(strings.Replace(a, `"1"]`, `"1.0000000001"]`, 1)), true},
		"more than last digits":         {vector(a), vector(strings.Replace(a, `"1"]`, `"1.00000001"]`, 1)), false},
		"number against NaN":            {vector(a), vector(strings.Replace(a, `"1"]`, `"NaN"]`, 1)), false},
		"number against infinity":       {vector(a), vector(strings.Replace(a, `"1"]`, `"+Inf"]`, 1)), false},
		"time":                          {vector(a), vector(strings.Replace(a, `[10,`, `[11,`, 1)), false},
		"label":                         {vector(a), vector(strings.Replace(a, `"y"`, `"z"`, 1)), false},
		"series missing":                {vector(a + "," + b), vector(a), false},
		"series too many":               {vector(a), vector(a + "," + b), false},
		"nothing and nothing":           {vector(""), vector(""), true},
		"lists in any order":            {list(`"a","b"`), list(`"b","a"`), true},
		"lists that differ":             {list(`"a","b"`), list(`"a"`), false},
		"label sets in any order":       {list(`{"a":"1"},{"b":"2"}`), list(`{"b":"2"},{"a":"1"}`), true},
		"one label set of two":          {list(`{"a":"1"},{"b":"2"}`), list(`{"b":"2"}`), false},
		"matrix with a point missing":   {matrix(`[1,"1"],[2,"2"]`), matrix(`[1,"1"]`), false},
		"matrix with a point changed":   {matrix(`[1,"1"],[2,"2"]`), matrix(`[1,"1"],[2,"3"]`), false},
		"matrix of the same points":     {matrix(`[1,"1"],[2.5,"2"]`), matrix(`[1,"1"],[2.50,"2.0"]`), true},
		"label value that needs quotes": {list(`{"a":"1\",b=\"2"}`), list(`{"a":"1","b":"2"}`), false},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			left, err := parseAnswer([]byte(tt.left))
			if err != nil {
				t.Fatal(err)
			}
			right, err := parseAnswer([]byte(tt.right))
			if err != nil {
				t.Fatal(err)
			}
			if d := difference(left, right); (d == "") != tt.same {
				t.Errorf("difference is %q", d)
			}
			if d := difference(right, left); (d == "") != tt.same {
				t.Errorf("the other way round it is %q", d)
			}
		})
	}
}

func matrix(points string) string {
	return `{"status":"success","data":{"resultType":"matrix","result":[{"metric":{"x":"1"},"values":[` + points + `]}]}}`
}

func TestAnswersThatAreNone(t *testing.T) {
	for _, text := range []string{
		``, `{}`, `<html>`, `{"status":"error","error":"too many samples"}`, `{"status":"success","data":[1]}`,
		`{"status":"success","data":{"resultType":"string","result":[]}}`,
		`{"status":"success","data":{"resultType":"vector","result":[{"metric":{},"value":[1,"x"]}]}}`,
		`{"status":"success","data":{"resultType":"vector","result":[{"metric":{},"value":[1,"1"]},{"metric":{},"value":[1,"1"]}]}}`,
	} {
		if a, err := parseAnswer([]byte(text)); err == nil {
			t.Errorf("%s was read as %v", text, a)
		}
	}
}

// oracle answers every question with a fixed text and remembers what was asked.
type oracle struct {
	value string
	fail  string // Path that is answered 422.

	mu    sync.Mutex // Guards asked.
	asked []string
}

func (o *oracle) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	o.mu.Lock()
	o.asked = append(o.asked, r.URL.String())
	o.mu.Unlock()
	switch {
	case r.URL.Path == o.fail:
		http.Error(w, `{"status":"error","error":"too many samples"}`, http.StatusUnprocessableEntity)
	case strings.HasPrefix(r.URL.Path, "/api/v1/query"):
		io.WriteString(w, matrix(`[1,"`+o.value+`"]`))
	default:
		io.WriteString(w, `{"status":"success","data":["a"]}`)
	}
}

func testQuery(t *testing.T, oracles ...*oracle) QueryOptions {
	t.Helper()
	o := defaultQueryOptions()
	o.Load, o.Rounds = testLoad(), 2
	for _, or := range oracles {
		s := httptest.NewServer(or)
		t.Cleanup(s.Close)
		o.Targets = append(o.Targets, workload.Target{Name: "t" + or.value, URL: s.URL + "/", PID: os.Getpid()})
	}
	return o
}

func TestQueryAsksAllTheSame(t *testing.T) {
	a, b := &oracle{value: "1"}, &oracle{value: "1.0"}
	o := testQuery(t, a, b)
	o.Strict = true
	o.JSON = filepath.Join(t.TempDir(), "results.json")
	if err := query(context.Background(), o, io.Discard); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(a.asked, b.asked); diff != "" {
		t.Errorf("targets were asked different things (-first +second):\n%s", diff)
	}
	// A query gets more rounds if its first response is quick, which depends on the machine's load.
	if n := len(questions(o.Load)); len(a.asked) < n*(1+o.Rounds) || len(a.asked) > n*(1+quickFactor*o.Rounds) {
		t.Errorf("%d requests for %d queries", len(a.asked), n)
	}
	text, err := os.ReadFile(o.JSON)
	if err != nil {
		t.Fatal(err)
	}
	var results []queryResult
	if err := json.Unmarshal(text, &results); err != nil {
		t.Fatal(err)
	}
	if len(results) != 2*len(questions(o.Load)) {
		t.Errorf("%d results", len(results))
	}
	for _, r := range results {
		if r.Median <= 0 || r.P90 < r.Median || r.CPU <= 0 || r.Ratio <= 0 || r.Series != 1 || r.Bytes == 0 {
			t.Errorf("result %+v", r)
		}
	}
}

func TestQueryTellsDifferencesAndFailsIfStrict(t *testing.T) {
	o := testQuery(t, &oracle{value: "1"}, &oracle{value: "2"})
	o.Only = "instant_one_series"
	var out bytes.Buffer
	if err := query(context.Background(), o, &out); err != nil {
		t.Errorf("error %v", err)
	}
	if !strings.Contains(out.String(), "instant_one_series of t2 differs") || !strings.Contains(out.String(), "t2 against t1: slower in ") {
		t.Errorf("report is\n%s", out.String())
	}
	o.Strict = true
	if err := query(context.Background(), o, io.Discard); err == nil || !strings.Contains(err.Error(), "differs") {
		t.Errorf("error %v", err)
	}
}

func TestQueryReportsErrorsAndGoesOn(t *testing.T) {
	o := testQuery(t, &oracle{value: "1", fail: "/api/v1/series"}, &oracle{value: "1.0"})
	var out bytes.Buffer
	err := query(context.Background(), o, &out)
	if err == nil || !strings.Contains(err.Error(), "too many samples") {
		t.Errorf("error %v", err)
	}
	for _, q := range questions(o.Load) {
		if !strings.Contains(out.String(), q.name) {
			t.Errorf("report lacks %s", q.name)
		}
	}
}

// TestRefusalInARoundIsNoAnswer: a server that answers once and then refuses
// would be the fastest of all.
func TestRefusalInARoundIsNoAnswer(t *testing.T) {
	or := &oracle{value: "1"}
	asked := 0
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if asked++; asked > 2 {
			http.Error(w, "too many queries", http.StatusServiceUnavailable)
			return
		}
		or.ServeHTTP(w, r)
	}))
	defer s.Close()
	o := testQuery(t)
	o.Targets, o.Only = []workload.Target{{Name: "x", URL: s.URL}}, "instant_one_series"
	var out bytes.Buffer
	if err := query(context.Background(), o, &out); err == nil || !strings.Contains(out.String(), "too many queries") {
		t.Errorf("error %v, report\n%s", err, out.String())
	}
}

func TestEmptyResultIsAnError(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"status":"success","data":{"resultType":"matrix","result":[]}}`)
	}))
	defer s.Close()
	o := testQuery(t)
	o.Targets = []workload.Target{{Name: "x", URL: s.URL}}
	o.Dashboards = DashboardOptions{Enabled: true, Clients: 1, Time: time.Second}
	for _, run := range []func(context.Context, QueryOptions, io.Writer) error{query, dashboards} {
		var out bytes.Buffer
		if err := run(t.Context(), o, &out); err == nil || !strings.Contains(err.Error(), "empty result") || !strings.Contains(out.String(), "CPU ms") {
			t.Errorf("error %v, report\n%s", err, &out)
		}
	}
}

func TestQueryNeedsAStart(t *testing.T) {
	o := testQuery(t, &oracle{value: "1"})
	o.Load.Start = workload.DefaultLoad().Start
	if err := query(context.Background(), o, io.Discard); err == nil {
		t.Error("a load without a start was taken")
	}
}

// TestQuestionsMatchTheFleet: a question about a metric that nobody writes would
// be answered fast by everyone.
func TestQuestionsMatchTheFleet(t *testing.T) {
	names := map[string]bool{}
	for _, e := range workload.Exporter() {
		names[e.Name] = true
	}
	all := questions(testLoad())
	for _, text := range dashboardMix(workload.HostName(0)) {
		all = append(all, question{name: "a dashboard", params: url.Values{"query": {text}}})
	}
	for _, q := range all {
		for _, text := range append(q.params["query"], q.params["match[]"]...) {
			for _, word := range strings.FieldsFunc(text, func(r rune) bool {
				return !strings.ContainsRune("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ_0123456789", r)
			}) {
				if (strings.HasPrefix(word, "node_") || strings.HasPrefix(word, "http_")) && !names[word] {
					t.Errorf("%s asks for %s, which no host shows", q.name, word)
				}
			}
		}
	}
}
