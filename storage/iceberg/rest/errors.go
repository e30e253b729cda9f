package rest

import (
	"cmp"
	"encoding/json"
	"net/http"
	"strings"
)

// WithErrors gives the 401 and 403 responses of access control the format of the REST specification. It affects only the
// catalog's paths.
func WithErrors(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, Path+"/v1/") {
			next.ServeHTTP(w, r)
			return
		}
		d := &denial{ResponseWriter: w}
		if next.ServeHTTP(d, r); d.code == 0 {
			return
		}
		var body struct{ Error any }
		_ = json.Unmarshal(d.body, &body) // A body that is not JSON is the message.
		if _, formatted := body.Error.(object); !formatted {
			message, _ := body.Error.(string)
			body.Error = object{"message": cmp.Or(message, strings.TrimSpace(string(d.body))), "type": errorType(nil, d.code), "code": d.code}
		}
		respond(w, d.code, object{"error": body.Error})
	})
}

// denial holds back a 401 or 403 response.
type denial struct {
	http.ResponseWriter
	code int
	body []byte
}

func (d *denial) Unwrap() http.ResponseWriter { return d.ResponseWriter }

func (d *denial) WriteHeader(code int) {
	if code == http.StatusUnauthorized || code == http.StatusForbidden {
		d.code = code
	} else {
		d.ResponseWriter.WriteHeader(code)
	}
}

func (d *denial) Write(p []byte) (int, error) {
	if d.code == 0 {
		return d.ResponseWriter.Write(p)
	}
	d.body = append(d.body, p...)
	return len(p), nil
}
