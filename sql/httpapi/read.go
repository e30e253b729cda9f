package httpapi

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"

	"herringbone/internal/envelope"
	"herringbone/sql"
)

// ReadPath serves the same requests as /api/v1/sql, but cannot delete. It is a path instead of a parameter, because an
// older node would ignore a parameter and execute the DELETE.
//
// A JSON result that fails after its first rows ends normally here, with an error member instead of row_count. A browser
// discards the unread bytes of a connection that is cut, so it would not see the cause otherwise.
const ReadPath = "/api/v1/sql/read"

// selection has the parameters of delete_series that are equivalent to a DELETE. Times are Unix seconds, or nil if unbounded.
type selection struct {
	Match []string `json:"match"`
	Start *float64 `json:"start"`
	End   *float64 `json:"end"`
}

// respondUnexecuted rejects a DELETE, and says what it selects.
func respondUnexecuted(w http.ResponseWriter, d *sql.UnexecutedDelete) {
	envelope.Write(w, http.StatusBadRequest, struct {
		envelope.Response
		Delete selection `json:"delete"`
	}{
		envelope.Failure("bad_data", d.Error()),
		selection{Match: append([]string{}, d.Selectors...), Start: bound(d.MinT), End: bound(d.MaxT)},
	})
}

func bound(milliseconds int64) *float64 {
	if milliseconds == math.MinInt64 || milliseconds == math.MaxInt64 {
		return nil
	}
	seconds := float64(milliseconds) / 1000
	return &seconds
}

// endJSON closes the list of rows and adds the error. The encoder writes only whole rows, so the result is valid JSON.
func (w *heldWriter) endJSON(err error) {
	message, _ := json.Marshal(err.Error()) // A string cannot fail.
	w.held = fmt.Appendf(w.held, "\n],\"error\":%s}\n", message)
	_ = w.release() // The client may have disconnected.
}
