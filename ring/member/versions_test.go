package member

import (
	"context"
	"strings"
	"testing"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
)

// observedCatalog calls a function before each read of the descriptions.
type observedCatalog struct {
	*catalog.Catalog
	beforeRead func()
}

func (c observedCatalog) Descriptions(ctx context.Context, prefix string, ago time.Duration) ([]catalog.Description, error) {
	c.beforeRead()
	return c.Catalog.Descriptions(ctx, prefix, ago)
}

// joinedAs returns the member "old", which has published a description.
func joinedAs(t *testing.T, c *catalog.Catalog, about About) *Member {
	t.Helper()
	m := join(t, c, "old", "old-1")
	if err := m.TellAbout(t.Context(), about); err != nil {
		t.Fatal(err)
	}
	return m
}

func TestJoinBesideARunningNode(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		other About
		want  string // In the error.
	}{
		"the previous release":      {other: About{Version: "0.11.0", AllowedFormat: 2}},
		"a later release":           {other: About{Version: "0.13.0~dev.20270105", AllowedFormat: 2}},
		"a later major version":     {other: About{Version: "1.0.0", AllowedFormat: 3}},
		"a node that is starting":   {},
		"two releases back":         {About{Version: "0.10.0", AllowedFormat: 2}, "node old runs version 0.10.0: upgrade it to 0.11 first"},
		"a release without formats": {About{Version: "0.4.0"}, "node old runs version 0.4.0"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := catalogAt(t, catalogtest.Path(t))
			other, term := joinedAs(t, c, tt.other), nameTerm
			renew := func() {
				term += nameTerm
				if _, err := c.Renew(t.Context(), other.leases[0], term); err != nil {
					t.Fatal(err)
				}
			}
			_, err := Join(t.Context(), observedCatalog{c, renew}, Options{Name: "new", ID: "new-1"})
			if tt.want == "" {
				if err != nil {
					t.Fatal(err)
				}
				return
			}
			if err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got the error %v, want %q", err, tt.want)
			}
			if held, err := c.Leases(t.Context(), NamePrefix+"new"); err != nil || len(held) > 0 {
				t.Errorf("the rejected node holds %v, error %v", held, err)
			}
		})
	}
}

// When all nodes are upgraded at once, they find the leases and descriptions of the old processes.
func TestJoinAfterOlderNodesHaveEnded(t *testing.T) {
	t.Parallel()
	old := About{Version: "0.10.0", AllowedFormat: 2}
	t.Run("its own previous process", func(t *testing.T) {
		t.Parallel()
		c := catalogAt(t, catalogtest.Path(t))
		joinedAs(t, c, old)
		bounded, cancel := context.WithTimeout(t.Context(), nameTerm/2) // The lease outlasts this.
		defer cancel()
		if _, err := Join(bounded, c, Options{Name: "old", ID: "old-1"}); err != nil {
			t.Error(err)
		}
	})
	t.Run("a killed node", func(t *testing.T) {
		t.Parallel()
		c := catalogAt(t, catalogtest.Path(t))
		if _, err := c.Renew(t.Context(), joinedAs(t, c, old).leases[0], 1500*time.Millisecond); err != nil {
			t.Fatal(err)
		}
		join(t, c, "new", "new-1")
	})
	t.Run("an upgraded node that has yet to describe itself", func(t *testing.T) {
		t.Parallel()
		c := catalogAt(t, catalogtest.Path(t))
		joinedAs(t, c, old)
		reads := 0
		restart := func() {
			reads++
			switch reads {
			case 3: // At the end of the first period.
				if _, err := c.Acquire(t.Context(), NamePrefix+"old", "old-1", 2*nameTerm); err != nil {
					t.Fatal(err)
				}
			case 4:
				joinedAs(t, c, About{Version: "0.12.0", AllowedFormat: 2})
			}
		}
		if _, err := Join(t.Context(), observedCatalog{c, restart}, Options{Name: "new", ID: "new-1"}); err != nil || reads < 4 {
			t.Errorf("error %v after %d reads", err, reads)
		}
	})
}
