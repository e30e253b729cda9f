package node

import (
	"cmp"
	"fmt"
	"log/slog"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/felixge/httpsnoop"
	"golang.org/x/time/rate"

	"herringbone/adapter/access"
)

// isRemoteWrite reports whether a request has the header of remote write.
func isRemoteWrite(req *http.Request) bool {
	return req.Header.Get("X-Prometheus-Remote-Write-Version") != ""
}

// writePathOf returns the path that a POST to an unknown one was meant for, or "" if it does not look like a write.
func writePathOf(req *http.Request) string {
	switch last := path.Base(req.URL.Path); {
	case strings.HasSuffix(req.URL.Path, "/v1/metrics") && !isRemoteWrite(req):
		return "/api/v1/otlp/v1/metrics"
	case isRemoteWrite(req), last == "receive", last == "push", strings.HasSuffix(req.URL.Path, "/v1/write"):
		return "/api/v1/write"
	case last == "write":
		return "/write"
	}
	return ""
}

// reportMisdirected serves mux, and reports the client mistakes that would otherwise lose or mix up samples without a trace.
func (r *routes) reportMisdirected(mux *http.ServeMux) http.Handler {
	log := cmp.Or(r.auth.Log, slog.Default())
	wrongPath, ignoredTenant := &rate.Sometimes{Interval: time.Minute}, &rate.Sometimes{Interval: time.Hour}
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		right := writePathOf(req)
		if right == "" || req.Method != http.MethodPost {
			mux.ServeHTTP(w, req)
			return
		}
		reject := func(w http.ResponseWriter, code int, what string) {
			wrongPath.Do(func() {
				log.Warn("rejected a write to a wrong path; the client probably drops these samples", "path", fmt.Sprintf("%.200s", req.URL.Path), "use", right, "client", req.RemoteAddr)
			})
			http.Error(w, fmt.Sprintf("%.200q does not accept %s: use %s", req.URL.Path, what, right), code)
		}
		switch _, pattern := mux.Handler(req); {
		case pattern == "" || canonicalPath(pattern) == "/api/v1/":
			reject(w, http.StatusNotFound, "writes")
			return
		case isRemoteWrite(req) && canonicalPath(pattern) != right: // A client of another protocol may send the header too.
			w = onUndecodable(w, func(w http.ResponseWriter, code int) { reject(w, code, "remote write") })
		}
		if t := req.Header.Get(access.TenantHeader); t != "" && t != "default" && !r.auth.ExplicitOff && r.auth.Loaded() && r.auth.Mode() == access.Off {
			ignoredTenant.Do(func() {
				log.Warn("a write names a tenant, but multi-tenancy is disabled, so all samples go to the default tenant; set tenants.mode to header, or to off if this is intended",
					"tenant", fmt.Sprintf("%.200s", t), "client", req.RemoteAddr)
			})
		}
		mux.ServeHTTP(w, req)
	})
}

// onUndecodable returns a writer that replaces a response with status 400 or 415.
func onUndecodable(w http.ResponseWriter, respond func(w http.ResponseWriter, code int)) http.ResponseWriter {
	replaced := false
	return httpsnoop.Wrap(w, httpsnoop.Hooks{
		WriteHeader: func(next httpsnoop.WriteHeaderFunc) httpsnoop.WriteHeaderFunc {
			return func(code int) {
				if replaced = code == http.StatusBadRequest || code == http.StatusUnsupportedMediaType; replaced {
					w.Header().Del("Content-Encoding")
					respond(w, code)
				} else {
					next(code)
				}
			}
		},
		Write: func(next httpsnoop.WriteFunc) httpsnoop.WriteFunc {
			return func(p []byte) (int, error) {
				if replaced {
					return len(p), nil
				}
				return next(p)
			}
		},
	})
}
