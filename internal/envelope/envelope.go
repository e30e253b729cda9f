// Package envelope writes JSON responses in the format of the Prometheus HTTP API.
package envelope

import (
	"encoding/json"
	"net/http"
)

// Response is the body of a response.
type Response struct {
	Status    string   `json:"status"`
	Data      any      `json:"data,omitempty"`
	Warnings  []string `json:"warnings,omitempty"`
	ErrorType string   `json:"errorType,omitempty"`
	Error     string   `json:"error,omitempty"`
}

// Success returns the response to a request that succeeded.
func Success(data any) Response { return Response{Status: "success", Data: data} }

// Failure returns the response to a request that failed. errorType is a value such as "bad_data".
func Failure(errorType, message string) Response {
	return Response{Status: "error", ErrorType: errorType, Error: message}
}

// Sorted returns a body with the keys in alphabetical order, in which a success has the key "data" even if it is null. Some
// routes were released in this form, and keep it so that their responses do not change. New routes do not need it.
func (r Response) Sorted() map[string]any {
	body := map[string]any{"status": r.Status}
	if r.Status == "error" {
		body["errorType"], body["error"] = r.ErrorType, r.Error
	} else {
		body["data"] = r.Data
	}
	if len(r.Warnings) > 0 {
		body["warnings"] = r.Warnings
	}
	return body
}

// Write sends a status code and a JSON body, which is usually a Response.
func Write(w http.ResponseWriter, code int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(body) // The client may have disconnected.
}
