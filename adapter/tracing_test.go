package main

import (
	"encoding/hex"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const (
	callersTrace = "0af7651916cd43dd8448eb211c80319c"
	callersSpan  = "b7ad6b7169203331"
)

// askTraced asks as a caller does that records a trace of its own.
func askTraced(t *testing.T, url string) {
	t.Helper()
	r, err := http.NewRequest("GET", url, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("traceparent", "00-"+callersTrace+"-"+callersSpan+"-01")
	res, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	if code, body := readAnswer(t, res); code != http.StatusOK {
		t.Fatalf("%s: %d %s", url, code, body)
	}
}

// All that a node does is in traces that a collector understands, as trees.
func TestTraces(t *testing.T) {
	for client, start := range map[string]func(*testing.T) *spanCollector{"grpc": startGRPCCollector, "http": startHTTPCollector} {
		t.Run(client, func(t *testing.T) {
			c, file := start(t), filepath.Join(t.TempDir(), "traced.yml")
			writeFile(t, file, fmt.Sprintf(`
tracing: {client_type: %s, endpoint: %q, insecure: true, sampling_fraction: 1, compression: gzip, headers: {x-token: s3cret}}
compaction: {interval: 24h, level0_files: 2, level0_age: 0s, lateness: 0s, settle: 0s}
`, client, c.address))
			p := startNode(t, t.TempDir(), "--config.file="+file, "--web.enable-admin-api", "--self-monitoring=false")
			now := time.Now()
			for i := range 2 {
				push(t, p.url, 10, now.Add(time.Duration(i-2)*time.Second))
				wantAnswer(t, p, "/-/flush", http.StatusNoContent, "")
			}
			wantPushed(t, p.url, 10, now)
			askTraced(t, fmt.Sprintf("%s/api/v1/query_range?query=sum(pushed)&start=%d&end=%d&step=1", p.url, now.Unix()-10, now.Unix()))
			wantAnswer(t, p, "/api/v1/sql?query=SELECT+count(*)+FROM+pushed", http.StatusOK, "20")
			wantAnswer(t, p, "/-/compact", http.StatusNoContent, "")
			if _, body := get(t, p.url+"/api/v1/status/config"); strings.Contains(body, "s3cret") || !strings.Contains(body, "x-token") {
				t.Errorf("status/config shows %s", body)
			}
			p.stop(t) // It sends what is left.

			for _, path := range [][]string{
				{"POST /api/v1/write", "append"},
				{"POST /-/flush", "flush", "write file"},
				{"POST /-/flush", "flush", "catalog commit"},
				{"GET /api/v1/query", "promqlInstantQuery", "read file"},
				{"GET /api/v1/query_range", "promqlRangeQuery", "read file"},
				{"POST /api/v1/sql", "SQL statement", "SQL process"},
				{"POST /-/compact", "compaction job", "read file"},
				{"POST /-/compact", "compaction job", "catalog commit"},
			} {
				if c.find(path...) == nil {
					t.Errorf("no span %s", strings.Join(path, " > "))
				}
			}
			if s := c.find("GET /api/v1/query_range"); s == nil || hex.EncodeToString(s.TraceId) != callersTrace || hex.EncodeToString(s.ParentSpanId) != callersSpan {
				t.Errorf("the caller's trace was not taken over: %v", s)
			}
			if !c.services["herringbone"] || !c.tokens["s3cret"] {
				t.Errorf("services %v, headers %v", c.services, c.tokens)
			}
			if t.Failed() {
				t.Logf("spans:\n%s", c.tree())
			}
		})
	}
}

// A collector that is away is said once, counted, and hinders nothing.
func TestCollectorIsAway(t *testing.T) {
	t.Setenv("OTEL_BSP_SCHEDULE_DELAY", "10") // Milliseconds.
	file := filepath.Join(t.TempDir(), "traced.yml")
	writeFile(t, file, `tracing: {client_type: http, endpoint: "127.0.0.1:1", insecure: true, sampling_fraction: 1, timeout: 100ms}`)
	p := startNode(t, t.TempDir(), "--config.file="+file, "--self-monitoring=false")
	push(t, p.url, 10, time.Now())
	p.await(t, "could not export trace spans")
	if _, body := get(t, p.url+"/metrics"); strings.Contains(body, "herringbone_tracing_failures_total 0\n") {
		t.Error("failures are not counted")
	}
	p.stop(t)
}
