package access

import (
	"testing"

	"herringbone/adapter/access/accesstest"
	"herringbone/storage/series"
)

func TestTenantCannotCreateUnlimitedTokens(t *testing.T) {
	notes := &accesstest.Store{}
	var last TokenView
	for range maxTokens - 1 {
		var err error
		if last, err = IssueToken(t.Context(), notes, &Token{Name: "admin", Tenants: []series.Tenant{"old"}, Permissions: AllPermissions}); err != nil {
			t.Fatal(err)
		}
	}
	s := newSite(t, notes)
	if err := s.gate.Read(t.Context()); err != nil {
		t.Fatal(err)
	}
	const body = `{"name": "more", "tenants": ["old"], "rights": ["read"]}`
	s.create(last.Text, body)
	s.do(last.Text, "POST", "/tokens", body, 409, "limit of 1000 tokens")
}
