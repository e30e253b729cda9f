package access

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"herringbone/adapter/access/accesstest"
	"herringbone/adapter/oidc"
	"herringbone/adapter/oidc/oidctest"
	"herringbone/storage/series"
)

// The values have the minimum length, and a common part that must never be shown.
const (
	hidden   = "hidden-0123456789abcdefghijk"
	oldValue = hidden + "-old"
	newValue = hidden + "-new"
)

// declaring is a site with an issuer, and the declared token "client", whose file starts with oldValue.
type declaring struct {
	*signOn
	file string
}

func newDeclaring(t *testing.T, tenant series.Tenant, permissions ...Permission) declaring {
	t.Parallel()
	s := declaring{newSignOn(t, groupRule("b", "b", "", Read, Write)), filepath.Join(t.TempDir(), "token")}
	s.gate.Declared = NewDeclaredTokens(prometheus.NewRegistry(), s.gate.Log)
	s.save(oldValue)
	s.declare(Grant{Tenant: tenant, Permissions: permissions})
	t.Cleanup(func() {
		s.log.Lock()
		defer s.log.Unlock()
		if strings.Contains(s.log.String(), hidden) {
			t.Errorf("the log has a value: %s", s.log.String())
		}
	})
	return s
}

func (s declaring) save(text string) { s.must(os.WriteFile(s.file, []byte(text), 0o600)) }

func (s declaring) declare(g Grant, others ...Declaration) {
	s.must(s.gate.Declared.Configure(append(others, Declaration{Name: "client", File: s.file, Grant: g})))
}

// poll does one round of the background loops.
func (s declaring) poll() {
	s.gate.Declared.refresh(time.Now())
	s.must(s.gate.Read(s.t.Context()))
}

// session starts a read, and delegates its access.
func (s declaring) session(value string) (context.Context, string) {
	ctx, err := s.begin(value, Read, "", "")
	s.must(err)
	delegation, err := s.gate.Delegate(ctx)
	s.must(err)
	s.must(s.gate.CheckDelegation(delegation, "a"))
	if strings.Contains(delegation, hidden) {
		s.t.Errorf("the delegation %q has the value", delegation)
	}
	return ctx, delegation
}

func (s declaring) wantUsable(want float64) {
	s.t.Helper()
	if got := testutil.ToFloat64(s.gate.Declared.usable); got != want {
		s.t.Errorf("herringbone_token_file_usable is %v, want %v", got, want)
	}
}

func TestDeclaredFileFormat(t *testing.T) {
	for name, c := range map[string]struct {
		text, problem string
		values        []string
	}{
		"BOM, CRLF and blanks": {text: "\uFEFF" + oldValue + " \r\n\r\n\t" + newValue, values: []string{oldValue, newValue}},
		"commented out":        {text: "#" + oldValue + "\n" + newValue, values: []string{newValue}},
		"one short line":       {text: oldValue + "\n" + newValue[:31], values: []string{oldValue}, problem: "line 2: a value must have at least 32"},
		"blank":                {text: " \n", problem: "is empty"},
		"folded by YAML":       {text: oldValue + " " + newValue, problem: "without spaces"},
		"two files with a BOM": {text: "\ufeff" + oldValue + "\r\n\ufeff" + newValue, values: []string{oldValue, newValue}},
		"UTF-16 with a BOM":    {text: "\xff\xfe" + strings.Repeat("a\x00", 40), values: []string{strings.Repeat("a", 40)}},
		"UTF-16":               {text: strings.Repeat("a\x00", 40), problem: "ASCII"},
		"stored token":         {text: tokenPrefix + oldValue, problem: "reserved"},
		"too large":            {text: strings.Repeat("a", maxTokenFileBytes+1), problem: "larger than 64 KiB"},
	} {
		file := filepath.Join(t.TempDir(), "token")
		if err := os.WriteFile(file, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		values, err := readValues(file)
		if !slices.Equal(values, c.values) || (err != nil) != (c.problem != "") {
			t.Errorf("%s: got %q and %v", name, values, err)
		}
		if message := fmt.Sprint(err); !strings.Contains(message, c.problem) || strings.Contains(message, hidden) {
			t.Errorf("%s: got %q, want %q without a value", name, message, c.problem)
		}
	}
}

func TestDeclaredRotation(t *testing.T) {
	s := newDeclaring(t, "a", Read, Write)
	s.want(oldValue, Delete, "", "", `403 token "client" does not have the delete permission`)
	s.want(oldValue, Read, "b", "", "403")
	s.want(newValue, Write, "", "", "401")
	oldRead, oldDelegation := s.session(oldValue)

	s.save(newValue + "\n" + oldValue)
	s.want(newValue, Write, "", "", "a [] [write read]") // Before the next poll.
	newRead, newDelegation := s.session(newValue)
	s.poll()
	s.must(errors.Join(oldRead.Err(), s.gate.CheckDelegation(oldDelegation, "a")))

	s.save(newValue)
	s.poll()
	s.want(oldValue, Write, "", "", "401")
	if oldRead.Err() == nil || s.gate.CheckDelegation(oldDelegation, "a") == nil {
		t.Error("a request or a delegation has outlived its value")
	}
	s.declare(Grant{Tenant: "a", Permissions: []Permission{Write, Read}}) // A reload that changes nothing.
	s.poll()
	s.must(errors.Join(newRead.Err(), s.gate.CheckDelegation(newDelegation, "a")))

	s.must(s.gate.Declared.Configure(nil))
	s.want(newValue, Write, "", "", "401")
	if n := testutil.CollectAndCount(s.gate.Declared.usable); n != 0 {
		t.Errorf("a removed token still has %d series", n)
	}
}

func TestDeclaredAccessIsNarrowed(t *testing.T) {
	for name, grant := range map[string]Grant{
		"tenant":      {Tenant: "b", Permissions: []Permission{Read}},
		"permissions": {Tenant: "a", Permissions: []Permission{Write}},
		"selectors":   {Tenant: "a", Permissions: []Permission{Read}, Selectors: []string{`{n="x"}`}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newDeclaring(t, "a", Read)
			read, delegation := s.session(oldValue)
			s.declare(grant)
			s.poll()
			if read.Err() == nil || s.gate.CheckDelegation(delegation, "a") == nil {
				t.Error("a request or a delegation has outlived its declaration")
			}
		})
	}
}

func TestDeclaredFileIsUnusable(t *testing.T) {
	for name, spoil := range map[string]func(declaring){
		"missing":   func(s declaring) { s.must(os.Remove(s.file)) },
		"empty":     func(s declaring) { s.save("") },
		"short":     func(s declaring) { s.save(hidden) },
		"directory": func(s declaring) { s.must(errors.Join(os.Remove(s.file), os.Mkdir(s.file, 0o700))) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newDeclaring(t, "a", Read, Write)
			spoil(s)
			s.poll()
			s.wantUsable(0)
			s.want(s.operator, Write, "", "", "default")
			s.want(s.member("b"), Write, "", "", "b")
			s.want(oldValue, Write, "", "", "503")
			s.gate.Issuers.Close() // Without issuers, an unknown token takes another path.
			s.want(hidden, Write, "", "", "503")
			s.want("", Write, "", "", "503")
			s.want(oldValue, Read, "", "", "401")

			s.must(os.RemoveAll(s.file))
			s.save(oldValue)
			s.want(oldValue, Write, "", "", "a")
			s.wantUsable(1)
		})
	}
}

func TestDeclaredValueIsAmbiguous(t *testing.T) {
	s := newDeclaring(t, "a", Write)
	admin := Declaration{Name: "admin", File: s.file + "2", Grant: Grant{Operator: true, Permissions: AllPermissions}}
	s.must(os.WriteFile(admin.File, []byte(oldValue+"\n"+newValue+"\n"+newValue), 0o600))
	s.declare(Grant{Tenant: "a", Permissions: []Permission{Write}}, admin)
	s.want(oldValue, Admin, "", "", "401")
	s.want(oldValue, Write, "", "", "503")
	s.want(newValue, Admin, "", "", "default")
}

func TestDeclaredTenantIsDeleted(t *testing.T) {
	s := newDeclaring(t, "fresh", Write, Admin)
	s.want(oldValue, Write, "", "", "fresh") // Nobody has created it.
	s.do(s.operator, "POST", "/tenants", `{"name":"fresh"}`, 200, `"tokens":1`)
	s.do(s.operator, "DELETE", "/tenants/fresh", "", 409, "declared token")
	s.want(oldValue, Write, "", "", "fresh")

	other := newSite(t, *s.gate.store.Load()) // It lacks the declaration.
	s.must(other.gate.Read(t.Context()))
	other.do(s.operator, "DELETE", "/tenants/fresh", "", 200, "receipt")
	s.poll()
	s.want(oldValue, Write, "", "", `403 token "client" is declared for tenant fresh, which has been deleted`)
	other.do(s.operator, "POST", "/tenants", `{"name":"fresh"}`, 200, "fresh")
	s.want(oldValue, Write, "", "", "fresh") // Before the next poll.
}

func TestDeclaredTokenInAPI(t *testing.T) {
	s := newDeclaring(t, "a", Admin)
	s.mux.Handle("PATCH /tokens/{id}", s.gate.Guard(Requirement{Right: Admin}, s.api.SetTokenSelectors()))
	s.do(oldValue, "GET", "/tokens", "", 200, `[{"id":"declared:client","name":"client","tenants":["a"],"rights":["admin"],"created":0}]`)
	s.do(oldValue, "DELETE", "/tokens/declared:client", "", 409, "declared in the configuration")
	s.do(oldValue, "PATCH", "/tokens/declared:client", `{"selectors":null}`, 409, "declared in the configuration")
	s.want(s.create(oldValue, `{"name":"reader","tenants":["a"],"rights":["read"]}`).Text, Read, "", "", "a")

	stranger := s.create(s.operator, `{"name":"b","tenants":["b"],"rights":["admin"]}`).Text
	s.do(stranger, "DELETE", "/tokens/declared:client", "", 404, "does not exist")
	if list := s.do(stranger, "GET", "/tokens", "", 200, ""); strings.Contains(string(list), "client") {
		t.Errorf("another tenant sees %s", list)
	}
}

func TestDeclaredTokenPrecedesIDToken(t *testing.T) {
	s := newDeclaring(t, "a", Read)
	s.must(s.gate.Issuers.Configure([]Issuer{{
		Connection: oidc.Connection{Issuer: s.provider.URL}, Audiences: []string{oidctest.Audience}, AcceptIDTokenHeader: true,
		Rules: []ClaimRule{groupRule("b", "b", "", Read)},
	}}))
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	r.SetBasicAuth("grafana", oldValue)
	r.Header.Set(IDTokenHeader, s.member("b"))
	if i, err := s.gate.identify(r, Requirement{Right: Read}); err != nil || i.name != "client" {
		t.Errorf("got %v and %v", i, err)
	}
}

// Deleting a tenant relies on nodes without the catalog accepting no token after MaxStaleness.
func TestDeclaredTokenDuringCatalogOutage(t *testing.T) {
	s := newDeclaring(t, "a", Write)
	s.gate.Connect(&accesstest.Store{Away: errors.New("down")})
	s.want(oldValue, Write, "", "", "a")
	stale := *s.gate.snapshot.Load()
	stale.readAt = time.Now().Add(-MaxStaleness - time.Second)
	s.gate.snapshot.Store(&stale)
	s.want(oldValue, Write, "", "", "503")
}
