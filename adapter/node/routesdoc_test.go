package node

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"herringbone/adapter/access"
)

var (
	// endpointRow matches the methods, path and permission of a row in the HTTP API reference.
	endpointRow = regexp.MustCompile("(?m)^\\| ([A-Z]{3,}(?:, [A-Z]+)*) \\| `(/[^`]*)` \\|[^|]*\\|")
	placeholder = regexp.MustCompile(`\{\w+\}`)
)

// TestHTTPAPIReference checks that the HTTP API reference has a row for every route and a route for every
// row. The permission column is generated.
func TestHTTPAPIReference(t *testing.T) {
	mux, needs := http.NewServeMux(), map[string]access.Requirement{}
	for _, route := range newRoutes(true).table() {
		mux.Handle(route.pattern, route.handler)
		needs[route.pattern] = route.need
	}
	const fallback = "/api/v1/" // Restricts unknown paths to operators; it is not an endpoint.
	documented := map[string]bool{fallback: true}
	checkReference(t, "http-api.md", func(page string) string {
		return endpointRow.ReplaceAllStringFunc(page, func(row string) string {
			cells := endpointRow.FindStringSubmatch(row)
			methods, path, permission := cells[1], cells[2], ""
			for method := range strings.SplitSeq(methods, ", ") {
				_, pattern := mux.Handler(httptest.NewRequest(method, placeholder.ReplaceAllString(path, "x"), nil))
				need, routed := needs[pattern]
				if !routed || pattern == fallback || pattern == "/api/v1/admin/" && !strings.HasPrefix(path, "/api/v1/admin/tsdb/") {
					t.Errorf("%s %s is documented, but has no route", method, path)
				}
				if permission != "" && permission != permissionText(need) {
					t.Errorf("%s %s need different permissions; use one row for each", methods, path)
				}
				documented[pattern], permission = true, permissionText(need)
			}
			return "| " + methods + " | `" + path + "` | " + permission + " |"
		})
	})
	for pattern := range needs {
		method, path, _ := strings.Cut(pattern, "/")
		if !documented[method+canonicalPath("/"+path)] {
			t.Errorf("route %q is missing from docs/reference/http-api.md", pattern)
		}
	}
}

func permissionText(need access.Requirement) string {
	switch {
	case need.Right == access.Open:
		return "none"
	case need.Operator:
		return "`" + string(need.Right) + "` (operator)"
	}
	return "`" + string(need.Right) + "`"
}
