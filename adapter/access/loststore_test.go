package access

import (
	"testing"

	"herringbone/adapter/access/accesstest"
)

func TestWritersRetryWhileTheStoreIsInDoubt(t *testing.T) {
	t.Parallel()
	s := newSignOn(t, groupRule("lost", "gone", "", Read, Write), groupRule("kept", "a", "", Write))
	doubt := "restore it"
	s.gate.StoreInDoubt = func() string { return doubt }
	const unknown, retried = tokenPrefix + "unknown", "503 cannot verify the token: restore it"
	reader := s.create(s.operator, `{"name":"reader","tenants":["a"],"rights":["read"]}`)
	writer := s.create(s.operator, `{"name":"writer","tenants":["a"],"rights":["write"]}`)

	s.want(unknown, Write, "", "", retried)
	s.want(s.member("lost"), Write, "", "", retried)
	s.want(s.member("lost", "kept"), Write, "gone", "", retried)

	// A restore would change none of these, or no samples depend on them.
	s.want(writer.Text, Write, "", "", "a ")
	s.want(s.member("kept"), Write, "", "", "a ")
	s.want("", Write, "", "", "401")
	s.want(reader.Text, Write, "", "", "403")
	s.want(s.member("other"), Write, "", "", "403")
	s.want(unknown, Read, "", "", "401")
	s.want(s.member("lost"), Read, "", "", "403")

	doubt = ""
	s.want(unknown, Write, "", "", "401")
	s.want(s.member("lost"), Write, "", "", "403")
}

func TestWritersWithoutARequiredHeaderRetry(t *testing.T) {
	t.Parallel()
	for doubt, want := range map[string]int{"restore it": 503, "": 401} {
		g := start(t, &Authenticator{Configured: ByHeader, RequireHeader: true, StoreInDoubt: func() string { return doubt }}, &accesstest.Store{})
		if got := statusOf(g, writing, "Authorization", "Bearer "+tokenPrefix+"unknown"); got != want {
			t.Errorf("doubt %q: an unknown token got %d, want %d", doubt, got, want)
		}
		if got := statusOf(g, operating, "Authorization", "Bearer "+tokenPrefix+"unknown"); got != 401 {
			t.Errorf("doubt %q: a request that is no write got %d", doubt, got)
		}
	}
}
