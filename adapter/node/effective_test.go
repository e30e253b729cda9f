package node

import (
	"net/http"
	"regexp"
	"strings"
	"testing"
)

func TestStatusShowsAutomaticValues(t *testing.T) {
	n := tenantNode(t)
	text := requester(t, n)(http.StatusOK, "", http.MethodGet, "/api/v1/status/config", "")
	values, err := n.automaticValues(n.cfg)
	if err != nil || len(values) == 0 {
		t.Fatal(values, err)
	}
	delete(values, "forward.max_queue") // The block is shown only if it is used.
	for key := range values {
		if _, name, _ := strings.Cut(key, "."); !regexp.MustCompile(` ` + name + `: 0B? # automatic: [1-9]`).MatchString(text) {
			t.Errorf("%s has no automatic value", key)
		}
	}
}
