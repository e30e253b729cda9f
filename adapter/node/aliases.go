package node

import (
	"net/http"
	"strings"
)

// mimirPrefix is where Mimir and Cortex serve the Prometheus API.
const mimirPrefix = "/prometheus"

// mimirPaths maps the ingestion and readiness paths of Mimir to Herringbone's.
var mimirPaths = map[string]string{
	"/api/v1/push":              "/api/v1/write",
	"/api/v1/push/influx/write": "/write",
	"/ready":                    "/-/ready",
	"/otlp/v1/metrics":          "/api/v1/otlp/v1/metrics",
}

// withAliases adds Mimir's paths to the routes. An alias shares the permission and the handler of its route.
func withAliases(routes []route) []route {
	for _, r := range routes {
		method, path, _ := strings.Cut(r.pattern, "/")
		path = "/" + path
		if hasMimirAlias(path) {
			r.pattern = method + mimirPrefix + path
			routes = append(routes, r)
		}
		for alias, target := range mimirPaths {
			if target == path {
				r.pattern = method + alias
				routes = append(routes, r)
			}
		}
	}
	return routes
}

// hasMimirAlias reports whether a path is also served below mimirPrefix.
func hasMimirAlias(path string) bool {
	return strings.HasPrefix(path, "/api/v1/") || strings.HasPrefix(path, "/config/v1/")
}

// canonicalPath returns the path that an alias stands for, and any other path unchanged.
func canonicalPath(path string) string {
	if target, ok := mimirPaths[path]; ok {
		return target
	}
	if rest, ok := strings.CutPrefix(path, mimirPrefix); ok && hasMimirAlias(rest) {
		return rest
	}
	return path
}

// resolveAlias passes requests on under their canonical path, so that nothing in next can treat an alias differently.
func resolveAlias(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if path := canonicalPath(r.URL.Path); path != r.URL.Path {
			r = r.Clone(r.Context())
			r.URL.Path, r.URL.RawPath = path, strings.TrimPrefix(r.URL.RawPath, mimirPrefix) // net/url ignores a RawPath that does not match.
		}
		next.ServeHTTP(w, r)
	})
}
