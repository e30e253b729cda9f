package rules

import (
	"strings"

	"herringbone/storage/catalog"
)

// connectFailure is how the PostgreSQL driver introduces the user, database and address of a failed connection.
const connectFailure = "failed to connect to `"

// redact hides the details of a catalog outage from API clients. It works on text, because errors also come from other
// nodes and from checkpoints.
func redact(message string) string {
	if outage := catalog.ErrUnavailable.Error(); strings.Contains(message, outage) || strings.Contains(message, connectFailure) {
		return outage + " (see the server log for details)"
	}
	return message
}
