package ring

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"herringbone/ring/member"
	"herringbone/storage/backup"
	"herringbone/storage/catalog"
	"herringbone/storage/wal"
)

// startRig registers nodes with one catalog, and never runs them.
type startRig struct {
	t       *testing.T
	catalog *catalog.Catalog
}

func newStartRig(t *testing.T, url string) startRig {
	c := openShared(t, url, catalog.DefaultOptions())
	t.Cleanup(func() { c.Close() })
	return startRig{t, c}
}

func (s startRig) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s startRig) register(name, role string, replicas int, dir string) *Ring {
	o := Options{
		Catalog: s.catalog, Shared: true, Self: Node{ID: name + "-disk", Name: name, Address: name + ":1", Size: replicas},
		About: member.About{Roles: []string{role}}, Files: quick, Dir: dir, Logger: slog.New(slog.DiscardHandler),
	}
	if replicas > 1 {
		o.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("not running") }
	}
	if replicas > 1 && role == "ingest" {
		o.Listen = func(context.Context) (net.Listener, error) { return newNetwork().listen(o.Self.Address), nil }
	}
	r, err := Open(s.t.Context(), o)
	s.must(err)
	return r
}

func (s startRig) dirWithWAL() string {
	dir := s.t.TempDir()
	s.must(os.Mkdir(filepath.Join(dir, "wal"), 0o700))
	s.must(os.WriteFile(filepath.Join(dir, "wal", wal.Name(1)), nil, 0o600))
	return dir
}

// kill lets the leases of a node expire.
func (s startRig) kill(name string) { s.must(member.Forget(s.t.Context(), s.catalog, name+"-disk")) }

func (s startRig) expect(observer *Ring, name string, failsReads, blocksDeletes bool) {
	s.t.Helper()
	if err := observer.Ask(s.t.Context(), []byte("flush"), nil); (err != nil) != blocksDeletes {
		s.t.Errorf("%s: a delete returns %v", name, err)
	}
	if names := observer.Unflushed(); slices.Contains(names, name) != failsReads {
		s.t.Errorf("%s: reads fail because of %v", name, names)
	}
}

func (s startRig) forget(receiver *Ring, name string, want int) {
	s.t.Helper()
	w := httptest.NewRecorder()
	receiver.ServeForget(w, httptest.NewRequest(http.MethodPost, "/?node="+name, nil))
	if w.Code != want {
		s.t.Fatalf("forget %s on %s: got %d %s, want %d", name, receiver.self.Name, w.Code, w.Body, want)
	}
}

func TestInterruptedStart(t *testing.T) {
	onBothCatalogs(t, func(t *testing.T, url string) {
		s := newStartRig(t, url)
		observer := s.register("observer", "ingest", 3, t.TempDir())
		s.kill("observer") // No node outside the cluster starts beside a running replica.
		for _, kind := range []struct {
			name, role string
			replicas   int
			hasWAL     bool
		}{
			{name: "query", role: "query", replicas: 3},
			{name: "query-outside", role: "query", replicas: 1},
			{name: "compactor", role: "compact", replicas: 3},
			{name: "replica", role: "ingest", replicas: 3},
			{name: "unreplicated", role: "ingest", replicas: 1},
			{name: "query-with-wal", role: "query", replicas: 3, hasWAL: true},
			{name: "unreplicated-with-wal", role: "ingest", replicas: 1, hasWAL: true},
		} {
			for _, killed := range []bool{false, true} {
				name, dir := fmt.Sprintf("%s-killed-%t", kind.name, killed), t.TempDir()
				if kind.hasWAL {
					dir = s.dirWithWAL()
				}
				r := s.register(name, kind.role, kind.replicas, dir)
				if kind.role != "ingest" { // A store does this if the catalog was too slow for its report of no samples.
					s.must(r.ReportUnflushed(t.Context(), true))
				}
				s.must(s.catalog.Current(t.Context()))
				writable := kind.role == "ingest" && kind.replicas == 1
				if names := observer.Unflushed(); slices.Contains(names, name) != (kind.hasWAL || writable) {
					t.Errorf("%s: during its start, reads fail because of %v", name, names)
				}
				if killed {
					s.kill(name)
				} else {
					s.must(r.Close())
				}
				mayHaveAcceptedWrites := killed && writable
				awaited := kind.hasWAL || mayHaveAcceptedWrites
				s.expect(observer, name, awaited, awaited)
				if awaited {
					s.forget(observer, name, http.StatusNoContent)
					s.expect(observer, name, false, false)
				}
			}
		}
	})
}

func TestFlagLeftByAnEarlierRelease(t *testing.T) {
	onBothCatalogs(t, func(t *testing.T, url string) {
		s := newStartRig(t, url)
		observer := s.register("observer", "ingest", 3, t.TempDir())
		for _, inUse := range []bool{false, true} {
			name := fmt.Sprint("wal-in-use-", inUse)
			old := join(t, s.catalog, name, name+"-disk")
			s.must(old.TellAbout(t.Context(), member.About{Roles: []string{"query"}, WALState: catalog.WALState{Unflushed: true}}))
			s.must(backup.SetWALInUse(t.Context(), s.catalog, name+"-disk", "an earlier process"))
			if !inUse {
				s.must(backup.SetWALInUse(t.Context(), s.catalog, name+"-disk", ""))
			}
			s.kill(name)
			s.expect(observer, name, inUse, inUse)
			s.forget(observer, name, http.StatusNoContent)
			losses, err := backup.Losses(t.Context(), s.catalog)
			if s.must(err); (len(losses) > 0) != inUse {
				t.Errorf("%s: recorded the losses %v", name, losses)
			}
		}
	})
}

func TestAnyNodeForgetsAReplica(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newStartRig(t, sqlitePath(t))
		for _, replicas := range []int{1, 3} {
			receiver := s.register(fmt.Sprint("query-", replicas), "query", replicas, t.TempDir())
			s.register("lost", "ingest", 3, t.TempDir())
			s.forget(receiver, "lost", http.StatusNoContent)
			s.forget(receiver, "lost", http.StatusBadRequest)
		}
	})
}
