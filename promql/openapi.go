package promql

import (
	"fmt"
	"net/http"
	"regexp"
)

// openAPIPaths are prefixes of the paths in Prometheus' OpenAPI document that a node serves. That leaves out the search API.
var openAPIPaths = []string{
	"/query", "/format_query", "/parse_query", "/label", "/series", "/metadata", "/scrape_pools", "/targets", "/rules", "/alert",
	"/status", "/admin", "/read", "/write", "/otlp", "/notifications", "/features",
}

var openAPIInfo = regexp.MustCompile(`(?m)^info:\n(?: .*\n)+`)

// ownOpenAPIInfo replaces the title and contact of Prometheus' document, which has no options for them and is written in one piece.
type ownOpenAPIInfo struct {
	http.ResponseWriter
	version string
}

func (w ownOpenAPIInfo) Write(document []byte) (int, error) {
	info := fmt.Appendf(nil, "info:\n  title: Herringbone API\n  description: The Prometheus-compatible endpoints of Herringbone.\n  version: %q\n", w.version)
	_, err := w.ResponseWriter.Write(openAPIInfo.ReplaceAllLiteral(document, info))
	return len(document), err
}
