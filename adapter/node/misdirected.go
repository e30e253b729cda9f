package node

import (
	"cmp"
	"fmt"
	"log/slog"
	"net/http"
	"path"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"herringbone/remote"
	"herringbone/remote/rejected"
)

// isRemoteWrite reports whether a request has all headers of remote write. Some clients send those of version 1.0 for remote read too.
func isRemoteWrite(req *http.Request) bool {
	version := req.Header.Get("X-Prometheus-Remote-Write-Version")
	isTwo := strings.HasPrefix(version, "2.") // It has other encodings too.
	return version != "" && (isTwo || req.Header.Get("Content-Encoding") == "snappy") && strings.HasPrefix(req.Header.Get("Content-Type"), "application/x-protobuf") &&
		req.Header.Get("X-Prometheus-Remote-Read-Version") == "" &&
		(canonicalPath(req.URL.Path) != "/api/v1/read" || isTwo || strings.HasPrefix(req.UserAgent(), "Prometheus/"))
}

// writePathOf returns the path that a POST to an unknown one was meant for, or "" if it does not look like a write.
func writePathOf(req *http.Request) string {
	clean := path.Clean(req.URL.Path)
	switch last := path.Base(clean); {
	case isRemoteWrite(req):
		return "/api/v1/write"
	case strings.HasSuffix(req.URL.Path, "/v1/metrics"), last == "otlp": // With a trailing slash, a redirect leads to the right route.
		return "/api/v1/otlp/v1/metrics"
	case strings.HasSuffix(req.URL.Path, "/") && canonicalPath(clean) == "/api/v1/write" && last == "write" && !isProtobuf(req):
		return "" // Line protocol, which a redirect leads to /write.
	case req.Header.Get("X-Prometheus-Remote-Write-Version") != "", last == "receive", last == "push", strings.HasSuffix(clean, "/v1/write"):
		return "/api/v1/write"
	case last == "write":
		return "/write"
	}
	return ""
}

// reportMisdirected serves mux, and reports the client mistakes that would otherwise lose samples without a trace.
func (r *routes) reportMisdirected(mux *http.ServeMux) http.Handler {
	log := cmp.Or(r.auth.Log, slog.Default())
	wrongPath := &rate.Sometimes{Interval: time.Minute}
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if remote.IsOTLPOverGRPC(req) {
			r.rejectGRPC(w, req)
			return
		}
		right := writePathOf(req)
		if right == "" && mayHaveSamples(req) {
			r.noteUnrouted(mux, req)
		}
		if right == "" || req.Method != http.MethodPost {
			mux.ServeHTTP(w, req)
			return
		}
		_, pattern := mux.Handler(req)
		if pattern = canonicalPath(pattern); isUnrouted(pattern) || isRemoteWrite(req) && pattern != right {
			wrongPath.Do(func() {
				log.Warn("rejected a write to a wrong path; the client probably drops these samples", "path", fmt.Sprintf("%.200s", req.URL.Path), "use", right, "client", req.RemoteAddr)
			})
			message := fmt.Sprintf("%.200q does not accept this write: use %s", req.URL.Path, right)
			r.rejected.AddLogged(rejected.SenderOf(req), http.StatusNotFound, rejected.Request(http.StatusNotFound, message))
			http.Error(w, message, http.StatusNotFound)
			return
		}
		mux.ServeHTTP(w, req)
	})
}

func isProtobuf(req *http.Request) bool {
	return req.Header.Get("Content-Encoding") == "snappy" || strings.HasPrefix(req.Header.Get("Content-Type"), "application/x-protobuf")
}

// isUnrouted reports whether a request matched no pattern, or only the one for the rest of the API.
func isUnrouted(pattern string) bool { return pattern == "" || pattern == "/api/v1/" }

// mayHaveSamples reports whether a request would be a write if it had the right path. SDKs with one endpoint for all
// signals also send traces and logs, which are not.
func mayHaveSamples(req *http.Request) bool {
	isOtherSignal := strings.HasSuffix(req.URL.Path, "/v1/traces") || strings.HasSuffix(req.URL.Path, "/v1/logs")
	looksLikeWrite := isProtobuf(req) || req.URL.Path == "/" && req.ContentLength != 0
	return req.Method == http.MethodPost && looksLikeWrite && !isOtherSignal
}

// noteUnrouted records an example if a request has no route, such as OTLP that is sent to the base URL. mux still responds to it.
func (r *routes) noteUnrouted(mux *http.ServeMux, req *http.Request) {
	if _, pattern := mux.Handler(req); isUnrouted(canonicalPath(pattern)) {
		message := fmt.Sprintf("%.200q accepts no writes: use /api/v1/otlp/v1/metrics for OTLP, and /api/v1/write for remote write", req.URL.Path)
		r.rejected.Add(rejected.SenderOf(req), 0, rejected.Request(http.StatusNotFound, message))
	}
}
