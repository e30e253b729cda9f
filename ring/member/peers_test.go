package member

import (
	"context"
	"errors"
	"reflect"
	"testing"

	"herringbone/storage/catalog/catalogtest"
)

func TestRunningPeersSurviveACatalogOutage(t *testing.T) {
	t.Parallel()
	c, endpoint := catalogAt(t, catalogtest.Path(t)), &QueryEndpoint{ID: "reader"}
	start := func(name string, about About) *Member {
		m := join(t, c, name, name)
		if err := m.TellAbout(t.Context(), about); err != nil {
			t.Fatal(err)
		}
		return m
	}
	start("compactor", About{Roles: []string{"compact"}})
	start("reader", About{Roles: []string{"query"}, QueryPool: "other", Endpoint: endpoint})
	m := start("self", About{Roles: []string{"query"}})
	start("writer", About{Roles: []string{"ingest"}}) // After the last heartbeat of m.

	want := []Peer{{Name: "reader", Endpoint: endpoint}, {Name: "writer", Writes: true}}
	if got, err := m.RunningPeers(t.Context()); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
	failing, cancel := context.WithCancel(t.Context())
	cancel()
	if got, err := m.RunningPeers(failing); !errors.Is(err, context.Canceled) || !reflect.DeepEqual(got, want[:1]) {
		t.Errorf("without the catalog: %+v, %v", got, err)
	}
}
