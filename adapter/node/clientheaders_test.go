package node

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/adapter/config"
	"herringbone/storage/series"
)

const browserEncodings = "gzip, deflate, br, zstd"

// clientHeaders has the headers of real clients.
var clientHeaders = map[string]map[string]string{
	"a browser's address bar": {
		"Accept":          "text/html,application/xhtml+xml,application/xml;q=0.9,image/avif,image/webp,image/apng,*/*;q=0.8,application/signed-exchange;v=b3;q=0.7",
		"Accept-Encoding": browserEncodings, "Accept-Language": "en-US,en;q=0.9", "Upgrade-Insecure-Requests": "1",
		"Sec-Fetch-Site": "none", "Sec-Fetch-Mode": "navigate", "Sec-Fetch-Dest": "document", "User-Agent": "Mozilla/5.0 (X11; Linux x86_64)",
	},
	"the web UI": {
		"Accept": "*/*", "Accept-Encoding": browserEncodings, "Origin": "http://example.com", // The host of httptest's requests.
		"Sec-Fetch-Site": "same-origin", "Sec-Fetch-Mode": "cors", "Sec-Fetch-Dest": "empty", "User-Agent": "Mozilla/5.0 (X11; Linux x86_64)",
	},
	"a Grafana panel": {
		"Accept-Encoding": "gzip", "User-Agent": "Grafana/12.0.0", "X-Grafana-Org-Id": "1", "X-Dashboard-Uid": "pods", "X-Panel-Id": "7",
	},
	"a Grafana lookup": { // It passes on the browser's headers, but cannot decode zstd.
		"Accept": "application/json, text/plain, */*", "Accept-Encoding": browserEncodings, "User-Agent": "Grafana/12.0.0", "X-Grafana-Org-Id": "1",
		"Sec-Fetch-Site": "same-origin", "Sec-Fetch-Mode": "cors", "Sec-Fetch-Dest": "empty", "X-Forwarded-For": "192.0.2.1",
	},
	"a Prometheus scrape": {
		"Accept":          "application/openmetrics-text;version=1.0.0;escaping=allow-utf-8;q=0.6,text/plain;version=0.0.4;q=0.3,*/*;q=0.2",
		"Accept-Encoding": "gzip", "User-Agent": "Prometheus/3.15.0", "X-Prometheus-Scrape-Timeout-Seconds": "10",
	},
	"a Prometheus scrape with zstd-scrape": {
		"Accept":          "application/vnd.google.protobuf;proto=io.prometheus.client.MetricFamily;encoding=delimited;q=0.6,*/*;q=0.2",
		"Accept-Encoding": "zstd,gzip", "User-Agent": "Prometheus/3.15.0", "X-Prometheus-Scrape-Timeout-Seconds": "10",
	},
	"Prometheus' remote read": {
		"Accept-Encoding": "snappy", "User-Agent": "Prometheus/3.15.0", "X-Prometheus-Remote-Read-Version": "0.1.0",
	},
}

// largeResponses are the routes that must be compressed in this test, so that it sees which encoding they choose.
var largeResponses = []string{
	"/api/v1/query", "/api/v1/query_range", "/api/v1/query_exemplars", "/api/v1/series", "/api/v1/label/{name}/values",
	"/api/v1/export", "/api/v1/sql", "/api/v1/status/config", "/metrics",
}

// TestEveryRouteServesRealClients is generated from the route table. The headers of a client must not change the status of a
// response, and its encoding must be one that the client can decode.
func TestEveryRouteServesRealClients(t *testing.T) {
	cfg := config.Default()
	cfg.SelfMonitoring.Enabled = false
	n := runNodeWith(t, cfg)
	n.routes.reload = http.NotFoundHandler() // This node has no configuration file.
	fillWidely(t, n)
	root, reads := n.routes.handler(), readRequests(t)
	compressed := map[string]bool{}
	for _, route := range n.routes.table() {
		for _, r := range requestsFor(route.pattern, reads) {
			plain := r.send(root, nil)
			if len(reads[r.route]) > 0 && plain.Code != http.StatusOK {
				t.Errorf("%s %s: %d %.300s", r.method, r.target, plain.Code, plain.Body)
			}
			for _, client := range slices.Sorted(maps.Keys(clientHeaders)) {
				w := r.send(root, clientHeaders[client])
				if err := checkDecodable(w, plain, clientHeaders[client]["Accept-Encoding"]); err != nil {
					t.Errorf("%s %s for %s: %v", r.method, r.target, client, err)
				}
				compressed[r.route] = compressed[r.route] || w.Header().Get("Content-Encoding") == "gzip"
			}
		}
	}
	for _, route := range largeResponses {
		if !compressed[route] {
			t.Errorf("%s was never compressed", route)
		}
	}
}

// fillWidely writes enough series of the metric m that responses are worth compressing.
func fillWidely(t *testing.T, n *node) {
	now, b := time.Now().UnixMilli()-1000, &series.Batch{}
	for i := range 50 {
		key := series.AppendKey(nil, labels.FromStrings(labels.MetricName, "m", "id", fmt.Sprintf("%040d", i)))
		b.Entries = append(b.Entries, series.Entry{Key: key, Samples: 1, Exemplars: 1})
		b.Samples = append(b.Samples, series.Sample{T: now, V: 1})
		b.Exemplars = append(b.Exemplars, series.Exemplar{T: now, V: 1, Labels: labels.FromStrings("trace_id", "1")})
	}
	if _, err := n.store.Append(t.Context(), series.DefaultTenant, b); err != nil {
		t.Fatal(err)
	}
}

type routeRequest struct {
	route          string // The canonical path of the pattern.
	method, target string
	body           []byte
}

var pathWildcard = regexp.MustCompile(`\{\w+(\.\.\.)?\}`)

// requestsFor returns valid requests for a route that reads data, and one without parameters for any other.
func requestsFor(pattern string, reads map[string][]read) (list []routeRequest) {
	method, path := http.MethodGet, pattern
	if before, after, found := strings.Cut(pattern, " "); found {
		method, path = before, after
	}
	route := canonicalPath(path)
	if len(reads[route]) == 0 {
		return []routeRequest{{route, method, pathWildcard.ReplaceAllString(strings.TrimSuffix(path, "{$}"), "x"), nil}}
	}
	for _, r := range reads[route] {
		target := url.URL{Path: path, RawQuery: r.query}
		if r.path != "" {
			target.Path = strings.TrimSuffix(path, route) + r.path
		}
		if r.body != nil {
			method = http.MethodPost
		}
		list = append(list, routeRequest{route, method, target.String(), r.body})
	}
	return list
}

func (r routeRequest) send(h http.Handler, headers map[string]string) *httptest.ResponseRecorder {
	req, w := httptest.NewRequest(r.method, r.target, bytes.NewReader(r.body)), httptest.NewRecorder()
	for name, value := range headers {
		req.Header.Set(name, value)
	}
	h.ServeHTTP(w, req)
	return w
}

// checkDecodable compares a response with the one to the same request without headers.
func checkDecodable(w, plain *httptest.ResponseRecorder, accepted string) error {
	switch encoding := w.Header().Get("Content-Encoding"); {
	case w.Code != plain.Code:
		return fmt.Errorf("status %d, but %d without headers: %.300q", w.Code, plain.Code, w.Body)
	case encoding == plain.Header().Get("Content-Encoding"): // None, or the Snappy of remote read.
		return nil
	case encoding != "gzip" || !strings.Contains(accepted, "gzip"):
		return fmt.Errorf("the response is encoded as %q", encoding)
	}
	z, err := gzip.NewReader(w.Body)
	if err == nil {
		_, err = io.Copy(io.Discard, z)
	}
	return err
}
