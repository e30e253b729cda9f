package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

// target returns what the driver would connect to, and its password.
func target(t *testing.T, url string) (address, password string) {
	t.Helper()
	c, err := pgconn.ParseConfig(url)
	if err != nil {
		t.Fatal(err)
	}
	address = fmt.Sprint(c.User, c.Database, c.Host, c.Port)
	for _, f := range c.Fallbacks {
		address += fmt.Sprint(f.Host, f.Port)
	}
	return address, c.Password
}

func TestCatalogURLsOfTheDriver(t *testing.T) {
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte("canary/@"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, rest := range []string{
		"/db?host=/socket/dir", "%2Fsocket%2Fdir/db", "?host=/socket/dir&dbname=db", "host1:5432,host2/db", "[::1]:5433,[fe80::1%25lo]/db",
		"host", "host/db?application_name=a@b",
	} {
		want, _ := target(t, "postgresql://user@"+rest)
		for _, c := range []CatalogConfig{{URL: URL("postgresql://user:canary%2F@@" + rest)}, {URL: URL("postgresql://user@" + rest), PasswordFile: file}} {
			if err := c.validate(); err != nil {
				t.Fatalf("%s: %v", rest, err)
			}
			address, _ := c.Address()
			if got, password := target(t, address); got != want || password != "canary/@" {
				t.Errorf("%s becomes %s", rest, address)
			}
			connection, _ := c.Connection()
			shared, _ := Config{Catalog: c}.Shared(false)
			for _, url := range []string{connection, shared.Catalog, c.URL.String()} {
				if got, _ := target(t, url); got != want {
					t.Errorf("%s becomes %s", rest, url)
				}
			}
			if shown := shared.Catalog + c.URL.String(); strings.Contains(shown, "canary") {
				t.Errorf("%s shows the password", shown)
			}
		}
	}
}

func TestMisplacedPasswordsAreRejectedAndHidden(t *testing.T) {
	for _, url := range []URL{
		"postgres://user:canary/x@host/db", "postgres://user:12/canary@host/db", "postgres://user:12?canary=@host/db", "postgres://user:12#canary@host/db",
		"postgres://user:a@b/canary@host/db", "postgres://user:canary/a?b=@host/db", "postgres://user:canary%zz@host/db", "postgres://user:canary",
		"postgres://user@host/db?password=canary", "host=db password=canary",
	} {
		if err := (CatalogConfig{URL: url}).validate(); err == nil || strings.Contains(err.Error()+url.String(), "canary") {
			t.Errorf("%s is shown as %s, with the error %v", string(url), url, err)
		}
	}
}
