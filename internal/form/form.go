// Package form finds the parts of an HTTP request that reading its parameters leaves out.
package form

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// Parse reads the parameters of the URL, and of a URL-encoded or multipart body. The caller must have limited the body to less
// than 32 MiB, so that no part is written to a file.
func Parse(r *http.Request) error {
	if err := r.ParseForm(); err != nil {
		return err
	}
	isMultipart := strings.HasPrefix(strings.ToLower(r.Header.Get("Content-Type")), "multipart/form-data")
	if !isMultipart || r.ContentLength == 0 {
		return nil
	}
	return r.ParseMultipartForm(32 << 20)
}

// parameterName matches what a client can mean as a name. Any other text becomes a name when it is sent as a form by mistake, as
// curl -d does with JSON.
var parameterName = regexp.MustCompile(`^[\w.\-\[\]]+$`)

// Ignored describes a part of a request that has no effect, or returns "". A request that deletes data must have none, because
// that part may have been meant to restrict it. Unknown parameters do not count, as in Prometheus. Ignored is called after the
// parameters or a JSON body have been read. The handler uses just one value of the parameters in single.
func Ignored(r *http.Request, single ...string) string {
	if r.Form == nil { // The handler has read JSON instead.
		parameters, err := url.ParseQuery(r.URL.RawQuery)
		if err != nil {
			return "a URL whose parameters cannot be parsed"
		}
		r.Form = parameters
	}
	for _, name := range single {
		if len(slices.Compact(slices.Clone(r.Form[name]))) > 1 {
			return fmt.Sprintf("a second value of the parameter %q", name)
		}
	}
	for name := range r.Form {
		if !parameterName.MatchString(name) && !isEmpty(name) {
			return "text that is not a form parameter"
		}
	}
	if r.MultipartForm != nil {
		if len(r.MultipartForm.File) > 0 {
			return "a form field that has a file name"
		}
		return ""
	}
	if unread, err := io.ReadAll(r.Body); err != nil || !isEmpty(string(unread)) {
		return "a body that is not a form"
	}
	return ""
}

// isEmpty accepts the empty JSON values that some clients send with every POST request.
func isEmpty(body string) bool {
	return slices.Contains([]string{"", "{}", "[]", `""`, "null"}, strings.TrimSpace(body))
}
