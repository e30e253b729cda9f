package access

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestOnlyMalformedRestrictionsAreRejected(t *testing.T) {
	const filter = `extra_filters={a="b"}`
	apply := func(query string) (*identity, error) {
		return new(identity).restrict(httptest.NewRequest(http.MethodPost, "/write?"+query, nil), Requirement{Right: Read, Filters: true})
	}
	for query, valid := range map[string]bool{
		filter + "&rp=a;b": true, "u=50%&extra_label=a=b&" + filter: true,
		filter + "&p=extra_50%": true, `x=1;extra%5Ffilters={a="b"}`: false,
		filter + "&extra_note=50%": true, `extra%5Ffilters%5={a="b"}`: false,
		filter + ";": false, "x=1;" + filter: false, `extra%5Ffilters={a="b"};`: false, filter + "&extra_label=a=%": false,
	} {
		if i, err := apply(query); (err == nil) != valid || err == nil && !i.filter.Restricts() {
			t.Errorf("%s: got %+v, %v", query, i, err)
		}
	}
	if i, err := apply(strings.Repeat("x=1&", 20_000) + filter); err == nil && !i.filter.Restricts() {
		t.Error("the filter was lost among many parameters")
	}
}
