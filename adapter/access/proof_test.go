package access

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/adapter/access/accesstest"
	"herringbone/internal/fsys"
	"herringbone/internal/fsys/fsystest"
	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/series"
)

// withoutDatabase is a catalog from which only the test's own calls can read tokens.
type withoutDatabase struct{ *catalog.Catalog }

type connectedKey struct{}

func (c withoutDatabase) Access(ctx context.Context, known int64) (catalog.Access, error) {
	if ctx.Value(connectedKey{}) == nil {
		return catalog.Access{}, catalog.ErrUnavailable
	}
	return c.Catalog.Access(ctx, known)
}

// loggedCatalogs returns two nodes' connections to a catalog with a log.
func loggedCatalogs(t *testing.T) (a, b *catalog.Catalog) {
	objects, err := bucket.Dir(fsystest.Unsynced(fsys.OS), t.TempDir())
	must(t, err)
	path, o := catalogtest.Path(t), catalog.DefaultOptions()
	o.Shared, o.Log = true, &catalog.LogOptions{Bucket: objects}
	open := func() *catalog.Catalog {
		c, err := catalog.OpenSQLite(t.Context(), path, o, nil)
		must(t, err)
		t.Cleanup(func() { c.Close() })
		must(t, c.RaiseFormat(t.Context(), series.LatestFormat))
		return c
	}
	return open(), open()
}

// disconnected returns an Authenticator that has read the catalog, and then lost its database.
func disconnected(t *testing.T, c *catalog.Catalog) (g *Authenticator, reload func()) {
	g = &Authenticator{Shared: true}
	g.Connect(withoutDatabase{c})
	c.AllowProofs(g.Version)
	g.UseProofs(c)
	reload = func() { must(t, g.Read(context.WithValue(t.Context(), connectedKey{}, true))) }
	must(t, c.Current(t.Context()))
	reload()
	return g, reload
}

// A node reaches the database only now and then, separately for its snapshot and for its tokens. A revoked token cannot read after
// RevocationDelay, and a valid one can for as long as the node has seen every change.
func TestRevocationsDuringOutages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rnd := seed.Rand(t)
		writer, reader := loggedCatalogs(t)
		must(t, SetMode(t.Context(), writer, ByToken))
		s, op := withTenant(t, writer)
		valid := s.create(op, `{"name":"valid","tenants":["a"],"rights":["read"]}`)
		g, reload := disconnected(t, reader)
		read := func(token TokenView, maxWait time.Duration) int {
			time.Sleep(time.Second + time.Duration(rnd.Int64N(int64(maxWait))))
			defer time.Sleep(time.Second) // The attempt to read the database ends.
			return statusOf(g, Requirement{Right: Read}, "Authorization", "Bearer "+token.Text)
		}
		for round := range tier.Size(12, 24, 60) {
			token := s.create(op, fmt.Sprintf(`{"name":"%d","tenants":["a"],"rights":["read"]}`, round))
			must(t, reader.Current(t.Context()))
			reload()
			for range rnd.IntN(3) {
				if got := read(token, time.Minute); got != 200 {
					t.Fatalf("round %d: before its revocation, the token gets %d", round, got)
				}
			}
			s.do(op, "DELETE", "/tokens/"+token.ID, "", 200, "")
			hasSnapshot, hasTokens := rnd.IntN(2) == 0, rnd.IntN(2) == 0
			if hasSnapshot {
				must(t, reader.Current(t.Context()))
			}
			if hasTokens {
				reload()
			}
			time.Sleep(RevocationDelay - time.Second)
			if got := read(token, time.Second); got == 200 {
				t.Fatalf("round %d: a revoked token can read (snapshot: %t, tokens: %t)", round, hasSnapshot, hasTokens)
			}
			if got := read(valid, time.Minute); (got == 200) != (hasSnapshot && hasTokens) {
				t.Fatalf("round %d: a valid token gets %d (snapshot: %t, tokens: %t)", round, got, hasSnapshot, hasTokens)
			}
		}
		must(t, reader.Current(t.Context()))
		reload()
		time.Sleep(MaxStaleness - time.Minute)
		before := read(valid, time.Second)
		if g.ConfirmDeletionsInDatabase(t.Context()) == nil {
			t.Error("a proof counts as a connection to the database")
		}
		time.Sleep(time.Minute)
		if after := read(valid, time.Second); before != 200 || after != 503 {
			t.Errorf("got %d within MaxStaleness, and %d after it", before, after)
		}
	})
}

func TestProofConfirmsTheTenantMode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		writer, reader := loggedCatalogs(t)
		g, reload := disconnected(t, reader)
		time.Sleep(MaxStaleness + time.Second)
		if got := statusOf(g, writing, TenantHeader, "default"); got != 503 {
			t.Errorf("after MaxStaleness: got %d", got)
		}
		reload()
		for _, want := range []int{200, 503} {
			time.Sleep(modeValidity + time.Second)
			if got := statusOf(g, writing, TenantHeader, "default"); got != want {
				t.Errorf("got %d, want %d", got, want)
			}
			must(t, SetMode(t.Context(), writer, ByHeader))
		}
	})
}

// failingProver is a catalog whose proofs fail.
type failingProver struct {
	Prover
	err error
}

func (p failingProver) ProveCurrent(context.Context) error { return p.err }

func TestFailedProofGivesItsReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		writer, reader := loggedCatalogs(t)
		g, _ := disconnected(t, reader)
		must(t, SetMode(t.Context(), writer, ByToken))
		time.Sleep(RevocationDelay)
		err := g.ConfirmDeletions(t.Context())
		if !errors.Is(err, series.ErrNotReady) || !strings.Contains(err.Error(), "interrupted a commit") {
			t.Errorf("after a missed commit: %v", err)
		}

		const address = "bucket.internal"
		for _, cause := range []error{errors.New(address), fmt.Errorf("%w: %s", catalog.NoProofError("unreadable"), address)} {
			g.UseProofs(failingProver{err: cause})
			if err := g.ConfirmDeletions(t.Context()); !errors.Is(err, series.ErrNotReady) || strings.Contains(err.Error(), address) {
				t.Errorf("without the bucket: %v", err)
			}
		}
	})
}

func TestChangesThatMissTheLog(t *testing.T) {
	s, op := withTenant(t, &accesstest.Store{})
	token := s.create(op, `{"name":"old","tenants":["a"],"rights":["read"]}`)
	s.api.AwaitLogged = func(context.Context) error { return errors.Join(series.ErrOverload, errors.New("no bucket")) }
	s.do(op, "DELETE", "/tokens/"+token.ID, "", 200, unloggedWarning)
	s.do(op, "DELETE", "/tenants/a", "", 503, "no bucket")
	if len(s.gone) > 0 {
		t.Errorf("erased %v, although a node without the database cannot know", s.gone)
	}
}

func TestDeclaredOperatorReadsMetricsWithoutTheCatalog(t *testing.T) {
	s := newDeclaring(t, "a", Read)
	restarted := &Authenticator{Shared: true, Declared: s.gate.Declared}
	restarted.Assume(ByToken)
	status := func(need Requirement) int { return statusOf(restarted, need, "Authorization", "Bearer "+oldValue) }
	metrics := Requirement{Right: Read, Operator: true}
	if got := status(metrics); got != 503 {
		t.Errorf("a tenant's token gets %d", got)
	}
	s.declare(Grant{Operator: true, Permissions: AllPermissions})
	if own, data, write := status(metrics), status(Requirement{Right: Read}), status(writing); own != 200 || data != 503 || write != 503 {
		t.Errorf("an operator gets %d for metrics, %d for data and %d for a write", own, data, write)
	}
}
