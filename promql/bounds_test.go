package promql

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/promql/promqltest"
)

func treeNodes(n parser.Node) int {
	sum := 1
	for child := range parser.ChildrenIter(n) {
		sum += treeNodes(child)
	}
	return sum
}

// The nodes that are counted before parsing are at least those of the tree, and hardly more, for every
// expression of Prometheus' suite.
func TestCountNodes(t *testing.T) {
	list, err := promqltest.GetBuiltInExprs()
	if err != nil {
		t.Fatal(err)
	}
	p := (&Options{Features: knownFeatures}).parser()
	sum, more := 0, 0
	for _, text := range list {
		expr, err := p.ParseExpr(text)
		if err != nil {
			continue // The suite has mistakes as well.
		}
		want, got := treeNodes(expr), countNodes(text, func(string) {})
		if got < want {
			t.Errorf("%d nodes were counted of %d in %s", got, want, text)
		}
		sum += want
		more += got - want
	}
	t.Logf("%d expressions with %d nodes, %d more were counted", len(list), sum, more)
	if len(list) < 1000 || more > sum/10 { // Signs of numbers, computed offsets.
		t.Error("too many were counted")
	}
}

// Every way in that parses a text is bounded, and says by what.
func TestTextBounds(t *testing.T) {
	const long, many, selectors = "600007 bytes long, exceeding the limit of 524288 (query.max_length)",
		"2001 nodes, exceeding the limit of 1000 (query.max_nodes)", "1001 selectors, exceeding the limit of 1000 (query.max_nodes)"
	h, deleted := deletable(t)
	text := `{a=~"` + strings.Repeat("x", 600_000) + `"}`
	sum := strings.Repeat("1+", 1000) + "1"
	repeating := `up{a=~"(` + strings.Repeat("x", 600) + `){999}"}`
	const repeated = "bytes long after expanding repetitions in regular expressions, exceeding the limit of 524288 (query.max_length)"
	tests := []struct {
		path, parameter string
		values          []string
		want            string
	}{
		{"/api/v1/query", "query", []string{text}, long},
		{"/api/v1/query", "query", []string{sum}, many},
		{"/api/v1/query_range?start=0&end=60&step=15", "query", []string{text}, long},
		{"/api/v1/query_range?start=0&end=60&step=15", "query", []string{sum}, many},
		{"/api/v1/explain", "query", []string{text}, long},
		{"/api/v1/explain?start=0&end=60&step=15", "query", []string{sum}, many},
		{"/api/v1/query_exemplars", "query", []string{sum}, many},
		{"/api/v1/format_query", "query", []string{sum}, many},
		{"/api/v1/parse_query", "query", []string{sum}, many},
		{"/api/v1/series", "match[]", []string{text}, long},
		{"/api/v1/series", "match[]", slices.Repeat([]string{"a"}, 1001), selectors},
		{"/api/v1/labels", "match[]", []string{"up", text[:300_001] + `"}`, text[:300_002]}, long},
		{"/api/v1/label/job/values", "match[]", []string{text}, long},
		{deleteTarget, "match[]", []string{text}, long},
		{deleteTarget, "match[]", slices.Repeat([]string{"a"}, 1001), selectors},
		{"/federate", "match[]", []string{text}, long},
		{"/api/v1/query", "query", []string{repeating}, repeated},
		{"/api/v1/query", "query", []string{`label_replace(up, "a", "", "a", "` + strings.Repeat(`(\\pL{31}){31}`, 10) + `")`}, repeated},
		{"/api/v1/series", "match[]", []string{repeating}, repeated},
		{"/api/v1/labels", "match[]", []string{"up", `{a!~"` + strings.Repeat(`\\pL`, 1000) + `"}`}, repeated},
		{"/federate", "match[]", []string{repeating}, repeated},
		{"/federate", "match[]", slices.Repeat([]string{"a"}, 1001), selectors},
	}
	for _, tt := range tests {
		form := url.Values{tt.parameter: tt.values}
		separator := "?"
		if strings.Contains(tt.path, "?") {
			separator = "&"
		}
		var answers []*httptest.ResponseRecorder
		if tt.path != deleteTarget {
			answers = append(answers, get(h, tt.path+separator+form.Encode()))
		}
		if tt.path != "/federate" && !strings.HasSuffix(tt.path, "/values") {
			answers = append(answers, post(h, tt.path, form))
		}
		for _, w := range answers {
			kind := `"errorType":"bad_data"`
			if tt.path == "/federate" {
				kind = "" // It answers plain text.
			}
			if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), tt.want) || !strings.Contains(w.Body.String(), kind) {
				t.Errorf("%s: %d %.300s, want %s", tt.path, w.Code, w.Body, tt.want)
			}
		}
	}
	if len(*deleted) > 0 {
		t.Error("a refused delete was begun")
	}
}

// A variable of a dashboard with a thousand values is written into an expression wherever it
// is used.
func TestLongVariables(t *testing.T) {
	hosts := make([]string, 1000)
	for i := range hosts {
		hosts[i] = fmt.Sprintf(`web-%04d\\.example\\.com:9100`, i)
	}
	h := testAPI(t, filled(t), nil).Handler()
	all := "(" + strings.Join(hosts, "|") + ")"
	selector := `up{instance=~"` + all + `",job!~"` + all + `-[a-z0-9]{5}"}`
	for path, form := range map[string]url.Values{
		"query":       {"query": {"sum(" + strings.Repeat(selector+" + ", 4) + selector + ")"}},
		"query_range": {"query": {"sum(" + selector + ")"}, "start": {"0"}, "end": {"60"}, "step": {"15"}},
		"series":      {"match[]": {selector, selector}},
		"labels":      {"match[]": {selector}},
	} {
		if w := post(h, "/api/v1/"+path, form); w.Code != http.StatusOK {
			t.Errorf("POST %s: %d %.300s", path, w.Code, w.Body)
		}
		if w := get(h, "/api/v1/"+path+"?"+form.Encode()); w.Code != http.StatusOK {
			t.Errorf("GET %s: %d %.300s", path, w.Code, w.Body)
		}
	}
}

// What is at a limit is answered, 0 is no limit, and each refusal counts once.
func TestTextLimits(t *testing.T) {
	ask := func(a *API, nodes, length int) int {
		text := strings.Repeat("1+", nodes/2) + "1"
		text += strings.Repeat(" ", length-len(text))
		return post(a.Handler(), "/api/v1/query_range?start=0&end=600&step=15", url.Values{"query": {text}}).Code
	}
	a := testAPI(t, filled(t), func(o *Options) { o.MaxLength, o.MaxNodes = 100, 9 })
	for _, tt := range []struct{ nodes, length, want int }{{9, 100, 200}, {9, 101, 400}, {11, 100, 400}, {9, 9, 200}} {
		if got := ask(a, tt.nodes, tt.length); got != tt.want {
			t.Errorf("%d nodes in %d bytes: %d, want %d", tt.nodes, tt.length, got, tt.want)
		}
	}
	for _, limit := range []string{limitLength, limitNodes} {
		if n := testutil.ToFloat64(a.metrics.refused.WithLabelValues(limit)); n != 1 {
			t.Errorf("%v refusals by %s, want 1", n, limit)
		}
	}
	// A low limit applies to the text as written. Repetitions have a separate bound.
	for query, want := range map[string]int{`up{a=~"[a-z]{500}"}`: 200, `up{a=~"(` + strings.Repeat(`\\pL`, 3) + `){999}"}`: 400} {
		if got := post(a.Handler(), "/api/v1/query", url.Values{"query": {query}}).Code; got != want {
			t.Errorf("%s: %d, want %d", query, got, want)
		}
	}
	a = testAPI(t, filled(t), func(o *Options) { o.MaxLength, o.MaxNodes = 0, 0 })
	if got := ask(a, 2001, 20_000); got != 200 {
		t.Errorf("without limits: %d", got)
	}
}
