package oidc

import (
	"testing"
	"time"

	"herringbone/adapter/oidc/oidctest"
)

func TestStalledProviderDelaysNoOther(t *testing.T) {
	stalled := &Provider{} // Its first fetch never ends.
	stalled.state.Store(&state{})
	issuer := oidctest.New(t)
	healthy := start(t, issuer.URL, time.Millisecond)
	find := func(what string, first *Provider) {
		t.Helper()
		u, err := Parse(issuer.Token(nil))
		if err != nil {
			t.Fatal(err)
		}
		if n, err := FindSigner(t.Context(), u, []*Provider{first, healthy}); n != 1 || err != nil {
			t.Errorf("%s: got %d, %v", what, n, err)
		}
	}
	find("the first key", stalled)
	issuer.Rotate(false)
	find("a new key", stalled)

	idle := &Provider{wanted: make(chan struct{}, 1)}
	idle.state.Store(&state{})
	find("a known key", idle)
	if len(idle.wanted) > 0 {
		t.Error("a known key has caused a fetch from another provider")
	}
}
