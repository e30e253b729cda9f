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

// smallBody is a body that is not worth freeing.
const smallBody = 2 << 10

// DropBody lets the text of a parsed body be freed. A name or value without escapes is a part of that text, and would keep all of it.
func DropBody(r *http.Request) {
	if r.ContentLength >= 0 && r.ContentLength <= smallBody {
		return
	}
	clones := map[string]string{} // So that the two maps still share their strings.
	clone := func(s string) string {
		if _, found := clones[s]; !found {
			clones[s] = strings.Clone(s)
		}
		return clones[s]
	}
	for _, parameters := range []*url.Values{&r.Form, &r.PostForm} {
		copied := make(url.Values, len(*parameters))
		for name, values := range *parameters {
			for _, v := range values {
				copied.Add(clone(name), clone(v))
			}
		}
		*parameters = copied
	}
}

// Size is the length of all names and values.
func Size(parameters url.Values) (n int) {
	for name, values := range parameters {
		n += len(name)
		for _, v := range values {
			n += len(v)
		}
	}
	return n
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
