package rules

import (
	"strings"

	"herringbone/storage/bucket/objectstore"
	"herringbone/storage/catalog"
)

// connectFailure is how the PostgreSQL driver introduces the user, database and address of a failed connection.
const connectFailure = "failed to connect to `"

// redact hides the details of a catalog or object store failure from API clients. It works on text, because errors also
// come from other nodes and from checkpoints.
func redact(message string) string {
	if strings.Contains(message, connectFailure) {
		message = catalog.ErrUnavailable.Error()
	}
	for _, cause := range []error{catalog.ErrUnavailable, objectstore.ErrUnavailable, objectstore.ErrDenied, objectstore.ErrThrottled} {
		if strings.Contains(message, cause.Error()) {
			return cause.Error() + " (see the server log for details)"
		}
	}
	return message
}
