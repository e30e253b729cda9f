package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"
)

// activeQueries are those that the node says it runs.
func activeQueries(t *testing.T, p *process) (list []struct {
	ID    int64
	Kind  string
	Query string
}) {
	t.Helper()
	_, body := get(t, p.url+"/api/v1/status/active_queries")
	var answer struct {
		Data struct{ Queries json.RawMessage }
	}
	if err := json.Unmarshal([]byte(body), &answer); err != nil {
		t.Fatalf("%s: %v", body, err)
	}
	if err := json.Unmarshal(answer.Data.Queries, &list); err != nil {
		t.Fatalf("%s: %v", body, err)
	}
	return list
}

// An administrator sees what runs and ends it, in both languages; what has ended is
// among the top queries. Each query needs hours of CPU time, so it cannot finish before it is cancelled.
func TestCancelQueries(t *testing.T) {
	p := startNode(t, t.TempDir(), "--web.enable-admin-api", "--self-monitoring=false")
	push(t, p.url, 10, time.Now())
	for path, q := range map[string]struct {
		text string
		more url.Values
	}{
		"/api/v1/sql":         {"SELECT sum(a.range * b.range) FROM pushed, range(1000000) a, range(1000000) b", nil},
		"/api/v1/query_range": {"max_over_time(quantile_over_time(0.5, sin(vector(time()))[50h:1s])[500h:1s])", url.Values{"start": {"0"}, "end": {"10000"}, "step": {"1"}}},
	} {
		form := url.Values{"query": {q.text}}
		for k, v := range q.more {
			form[k] = v
		}
		answered := make(chan string, 1)
		go func() {
			res, err := http.PostForm(p.url+path, form)
			if err != nil {
				answered <- err.Error()
				return
			}
			code, body := readAnswer(t, res)
			answered <- fmt.Sprint(code, " ", body)
		}()
		id := awaitQuery(t, p, q.text, answered)
		if path == "/api/v1/sql" { // Once its process has it.
			awaitAnswer(t, p, "/api/v1/status/metric_names_stats", `{"metric":"pushed","reads":1`)
			awaitAnswer(t, p, "/metrics", `herringbone_sql_processes{state="busy"} 1`)
		}
		wantAnswer(t, p, fmt.Sprintf("/api/v1/admin/queries/%d/cancel", id), http.StatusOK, "success")
		if a := <-answered; !strings.HasPrefix(a, "499 ") || !strings.Contains(a, `"canceled"`) {
			t.Errorf("%s answered %s", path, a)
		}
		wantAnswer(t, p, fmt.Sprintf("/api/v1/admin/queries/%d/cancel", id), http.StatusNotFound, "no running query has this ID")
	}
	_, top := get(t, p.url+"/api/v1/status/top_queries?by=longest")
	if !strings.Contains(top, "quantile_over_time") || !strings.Contains(top, "b.range") {
		t.Errorf("top queries: %s", top)
	}
	awaitAnswer(t, p, "/metrics", `herringbone_sql_processes{state="busy"} 0`)
	p.stop(t)
}

// awaitAnswer asks until the answer has this part.
func awaitAnswer(t *testing.T, p *process, path, part string) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); {
		if _, body := get(t, p.url+path); strings.Contains(body, part) {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	t.Fatalf("%s never answers %s", path, part)
}

// awaitQuery returns the number of the query once it runs.
func awaitQuery(t *testing.T, p *process, text string, answered <-chan string) int64 {
	t.Helper()
	for {
		for _, q := range activeQueries(t, p) {
			if q.Query == text {
				return q.ID
			}
		}
		select {
		case a := <-answered:
			t.Fatalf("%s was answered before it was seen: %s", text, a)
		case <-time.After(10 * time.Millisecond):
		}
	}
}

func TestCancelNeedsAdminAPI(t *testing.T) {
	p := startNode(t, t.TempDir(), "--self-monitoring=false")
	wantAnswer(t, p, "/api/v1/admin/queries/1/cancel", http.StatusForbidden, "--web.enable-admin-api")
	p.stop(t)
}
