package member

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
)

// joinWithRole returns the member "old", which has described itself.
func joinWithRole(t *testing.T, c *catalog.Catalog, o Options, role string) *Member {
	t.Helper()
	o.Name, o.ID = "old", "old-1"
	m, err := Join(t.Context(), c, o)
	if err != nil {
		t.Fatal(err)
	}
	about := About{Version: "0.11.0"}
	if role != "" {
		about.Roles = []string{role}
	}
	about.DescribeWAL(false)
	if err := m.TellAbout(t.Context(), about); err != nil {
		t.Fatal(err)
	}
	return m
}

// sharedCatalog lists the nodes that have unflushed samples, as PostgreSQL does.
func sharedCatalog(t *testing.T) *catalog.Catalog {
	t.Helper()
	o := catalog.DefaultOptions()
	o.Shared = true
	c, err := catalog.OpenSQLite(t.Context(), catalogtest.Path(t), o, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func TestJoinBesideAServingNode(t *testing.T) {
	t.Parallel()
	withoutLease := Options{Auxiliary: true}
	for name, tt := range map[string]struct {
		running Options
		role    string
		joining Options
		want    string // In the error.
	}{
		"beside a writer":                 {role: "ingest", want: "node old already serves"},
		"beside a query node":             {role: "query", want: "node old already serves"},
		"beside one with no description":  {want: "another node already serves"},
		"beside a writer of 0.11.0":       {running: withoutLease, role: "ingest", want: "node old already serves"},
		"beside a cluster":                {running: Options{InCluster: true}, role: "query", want: "node old already serves"},
		"beside a compactor":              {running: withoutLease, role: "compact"},
		"a compactor beside a writer":     {role: "ingest", joining: withoutLease},
		"a replica beside a growing node": {role: "ingest", joining: Options{InCluster: true, Replica: true}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := catalogAt(t, catalogtest.Path(t))
			running, term := joinWithRole(t, c, tt.running, tt.role), nameTerm
			renew := func() {
				term += nameTerm
				for _, l := range running.leases {
					if _, err := c.Renew(t.Context(), l, term); err != nil {
						t.Fatal(err)
					}
				}
			}
			tt.joining.Name, tt.joining.ID = "new", "new-1"
			_, err := Join(t.Context(), observedCatalog{c, renew}, tt.joining)
			renew() // The running node keeps its leases.
			if tt.want == "" && err != nil {
				t.Fatal(err)
			}
			if tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want) || !strings.Contains(err.Error(), oneServingNode)) {
				t.Errorf("got the error %v, want %q and the remedy", err, tt.want)
			}
		})
	}
}

func TestRestartTakesTheServingLeaseAtOnce(t *testing.T) {
	t.Parallel()
	c := catalogAt(t, catalogtest.Path(t))
	joinWithRole(t, c, Options{}, "ingest")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if _, err := Join(ctx, impatientCatalog{c, servingLease, cancel}, Options{Name: "old", ID: "old-1"}); err != nil {
		t.Error(err)
	}
}

// A successor waits for the leases of a silent node. It cannot read until that node has stopped.
func TestSuccessorWaitsForASilentNode(t *testing.T) {
	t.Parallel()
	c := sharedCatalog(t)
	old, reads := joinWithRole(t, c, Options{}, "ingest"), 0
	expire := func() {
		if reads++; reads == 2 { // The first read has found them held.
			if err := Forget(t.Context(), c, old.id); err != nil {
				t.Fatal(err)
			}
		}
	}
	successor, err := Join(t.Context(), observedCatalog{c, expire}, Options{Name: "new", ID: "new-1"})
	if err != nil {
		t.Fatal(err)
	}
	wantAwaited := func(want ...string) {
		t.Helper()
		if err := c.Current(t.Context()); err != nil || !slices.Equal(successor.Unflushed(), want) {
			t.Errorf("reads wait for %q, want %q: %v", successor.Unflushed(), want, err)
		}
	}
	wantAwaited("old")
	if _, err := c.Renew(t.Context(), old.leases[len(old.leases)-1], nameTerm); !errors.Is(err, catalog.ErrLost) {
		t.Errorf("the old node's renewal returns %v", err)
	}
	if err := old.ReleaseNames(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantAwaited()
}
