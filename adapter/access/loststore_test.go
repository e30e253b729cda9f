package access

import "testing"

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
