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

	"herringbone/adapter/access"
)

// writePathOf returns the path that a POST to an unknown one was meant for, or "" if it does not look like a write.
func writePathOf(req *http.Request) string {
	switch last := path.Base(req.URL.Path); {
	case strings.HasSuffix(req.URL.Path, "/v1/metrics"):
		return "/api/v1/otlp/v1/metrics"
	case req.Header.Get("X-Prometheus-Remote-Write-Version") != "", last == "receive", last == "push", strings.HasSuffix(req.URL.Path, "/v1/write"):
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
		if _, pattern := mux.Handler(req); pattern == "" || canonicalPath(pattern) == "/api/v1/" {
			wrongPath.Do(func() {
				log.Warn("rejected a write to an unknown path; the client probably drops these samples", "path", fmt.Sprintf("%.200s", req.URL.Path), "use", right, "client", req.RemoteAddr)
			})
			http.Error(w, fmt.Sprintf("%.200q does not accept writes: use %s", req.URL.Path, right), http.StatusNotFound)
			return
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
