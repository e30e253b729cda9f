package transfer

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
)

// Omissions returns notices about the data that no export format includes. The one about exemplars is unconditional, because
// finding out whether the series have any can cost more than the export.
func (e *Export) Omissions(ctx context.Context) []string {
	const metadata = "metric metadata (type, unit and HELP text)"
	notices := []string{"Exports do not include exemplars. To move everything to another Herringbone installation, use backup and restore."}
	found, err := e.Node.hasData(ctx, "api/v1/metadata", url.Values{"limit": {"1"}})
	switch {
	case err != nil:
		notices = append(notices, fmt.Sprintf("Exports do not include %s. Could not check whether the node has any: %v", metadata, err))
	case found:
		notices = append(notices, fmt.Sprintf("The node has %s, which exports do not include either.", metadata))
	}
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
