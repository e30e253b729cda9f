package form

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestIgnored(t *testing.T) {
	const encoded, multipart = "application/x-www-form-urlencoded", "multipart/form-data; boundary=x"
	part := func(attributes string) string {
		return "--x\r\nContent-Disposition: form-data; name=\"end\"" + attributes + "\r\n\r\n5\r\n--x--\r\n"
	}
	for _, c := range []struct{ query, kind, body, want string }{
		{"end=5&match[]=a&match[]=b", "", "", ""},
		{"end=5", encoded, "end=5&extra_filters%5B%5D=%7Ba%3D%22b%22%7D&\n", ""},
		{"", multipart, part(""), ""},
		{"", "application/json", "{}\n", ""},
		{"", encoded, "{}", ""},
		{"", "multipart/form-data", "", ""},
		{"", "text/plain", "null", ""},
		{"", "application/json", "[]", ""},
		{"", "application/json", `""`, ""},
		{"", encoded, "[]\n", ""},
		{"", encoded, `""`, ""},

		{"end=5", encoded, "end=", "second value"},
		{"end=5&end=6", "", "", "second value"},
		{"end=6", multipart, part(""), "second value"},
		{"", multipart, part(`; filename="end"`), "file name"},
		{"", "application/json", `{"end": 5}`, "not a form"},
		{"%7B%22end%22%3A5%7D", "", "", "not a form"},
		{"", "text/plain", "end=5", "not a form"},
		{"", "", "end=5", "not a form"},
		{"", encoded, `{"end": 5}`, "not a form"},
		{"", encoded, "\n" + `{"extra_label":"a=b"}`, "not a form"},
		{"", encoded, "'{end:5}'", "not a form"},
		{"", encoded, `[{"end":5}]`, "not a form"},
		{"", encoded, "start=1& end=5", "not a form"},
	} {
		r := httptest.NewRequest(http.MethodPost, "/?"+c.query, strings.NewReader(c.body))
		r.Header.Set("Content-Type", c.kind)
		if c.kind != "multipart/form-data" {
			r.ContentLength = -1 // Chunked.
		}
		if err := Parse(r); err != nil {
			t.Fatal(err)
		}
		if got := Ignored(r, "end"); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
