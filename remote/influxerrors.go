package remote

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"herringbone/remote/pipeline"
)

// This file words errors so that InfluxDB's clients retry a write only if that can succeed.
//
// Most clients decide by the status. influxdb-java ignores it, and retries unless the field "error" has one of a few phrases of
// InfluxDB 1. It holds back all later batches meanwhile, and drops them when its buffer is full. Of those phrases, only finalPrefix
// has no other effect: after "database not found", for example, Telegraf creates the database and retries.

const (
	finalPrefix       = "unable to parse or accept the write: "
	influxErrorHeader = "X-Influxdb-Error"
	messagePackType   = "application/x-msgpack"
)

// isFinal reports whether a write would get the same status again. A 401 or 403 is not, because it is no fault of the batch:
// a client that keeps its points loses none if it gets access in time.
func isFinal(status int) bool {
	canPass := status == http.StatusUnauthorized || status == http.StatusForbidden || status == http.StatusTooManyRequests
	return status < http.StatusInternalServerError && !canPass
}

// influxError has the error fields of all three InfluxDB APIs.
type influxError struct {
	Code    string `json:"code"`
	Message string `json:"message"`
	Error   string `json:"error"`
}

var influxCodes = map[int]string{401: "unauthorized", 403: "forbidden", 404: "not found", 413: "request too large", 429: "too many requests", 500: "internal error", 503: "unavailable"}

func sendInfluxError(w http.ResponseWriter, r *http.Request, err error) int {
	status, retryAfter := statusOf(err)
	if retryAfter != "" {
		w.Header().Set("Retry-After", retryAfter)
	}
	text := strings.ToValidUTF8(err.Error(), "\uFFFD")
	if isFinal(status) && r.URL.Path != InfluxQueryPath {
		text = finalPrefix + text
	}
	w.Header().Set(influxErrorHeader, pipeline.OneLine(text))
	if r.Header.Get("Accept") == messagePackType { // influxdb-java then parses nothing else.
		const mapWithError = "\x81\xa5error\xdb" // One key, whose value is a string with a length of 32 bits.
		send(w, messagePackType, status, append(binary.BigEndian.AppendUint32([]byte(mapWithError), uint32(len(text))), text...), nil)
		return status
	}
	body, encodeErr := json.Marshal(influxError{Code: cmp.Or(influxCodes[status], "invalid"), Message: text, Error: text})
	send(w, jsonType, status, body, encodeErr)
	return status
}

// WithInfluxErrors gives the errors of middleware, such as access control, the same form. It affects only line protocol writes.
func WithInfluxErrors(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !slices.Contains(influxPaths, r.URL.Path) {
			next.ServeHTTP(w, r)
			return
		}
		e := &errorCapture{ResponseWriter: w}
		next.ServeHTTP(e, r)
		switch {
		case e.status == 0:
		case w.Header().Get(influxErrorHeader) != "": // It is the write handler's own.
			send(w, w.Header().Get("Content-Type"), e.status, e.body, nil)
		default:
			sendInfluxError(w, r, refuse(e.status, "%s", errorMessage(w.Header(), e.body)))
		}
	})
}
