package transfer

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
)

// Omissions returns a notice for each kind of data that the node has, but that no export format includes.
func (e *Export) Omissions(ctx context.Context) (notices []string) {
	check := func(what, path string, queries ...url.Values) {
		for _, query := range queries {
			found, err := e.Node.hasData(ctx, path, query)
			if err != nil {
				notices = append(notices, fmt.Sprintf("Exports do not include %s. Could not check whether the node has any: %v", what, err))
				return
			}
			if found {
				notices = append(notices, fmt.Sprintf("The node has %s, which exports do not include. To move everything to another Herringbone installation, use backup and restore.", what))
				return
			}
		}
	}
	var selections []url.Values
	for _, matchers := range e.Selectors {
		selections = append(selections, url.Values{"query": {selector(matchers)}, "start": {formatTime(e.MinT)}, "end": {formatTime(e.MaxT)}})
	}
	check("exemplars for these series", "api/v1/query_exemplars", selections...)
	check("metric metadata (type, unit and HELP text)", "api/v1/metadata", url.Values{"limit": {"1"}})
	return notices
}

// hasData reports whether the data array or object of an API response has an element. It reads no further.
func (n *Node) hasData(ctx context.Context, path string, query url.Values) (bool, error) {
	got, err := n.sendOnce(ctx, request{method: http.MethodGet, path: path, query: query})
	if err != nil {
		return false, err
	}
	defer got.Body.Close() // Only read.
	for body, afterKey := json.NewDecoder(got.Body), false; ; {
		token, err := body.Token()
		if err != nil || afterKey {
			return err == nil && token != nil && body.More(), err
		}
		afterKey = token == "data"
	}
}
