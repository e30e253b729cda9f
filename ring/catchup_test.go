package ring

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"herringbone/storage/series"
)

// lacking is a node that has nothing.
type lacking struct{ localStore }

func (lacking) Missing(list []series.Position) []series.Position { return list }
func (lacking) Arrived() <-chan struct{}                         { return nil }
func (lacking) RefreshForRead(context.Context) error             { return nil }
func (lacking) Generation() (uint64, error)                      { return 1, nil }

// full is a node whose WAL accepts no frames.
type full struct{ lacking }

func (full) Place(ctx context.Context, _ uint64, _ [][]byte) (series.Placed, error) {
	<-ctx.Done()
	return series.Placed{}, fmt.Errorf("%w: %w", ctx.Err(), syscall.ENOSPC)
}

// A read on a node that cannot store the frames it is missing fails with the cause, long before it would time out, so
// that another node can serve it.
func TestReadOnAFullDisk(t *testing.T) {
	t.Parallel()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "frames") {
			out := bufio.NewWriter(w)
			_ = writeFrame(out, 1, []byte("frame"))
			_ = out.Flush()
			return
		}
		_ = json.NewEncoder(w).Encode([]series.Position{{Generation: 1, Origin: 2, Number: 1}})
	}))
	t.Cleanup(s.Close)
	r := ringOf(t, Node{ID: "a", Size: 3}, at("b", s))
	r.open(full{})
	if err := r.look(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := r.Current(t.Context()); !errors.Is(err, series.ErrNotReady) || !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("a read on a full disk: %v", err)
	}
}

// A node that says what it has, and then nothing any more, does not keep reads waiting if the
// third one can tell that nobody was promised any of that.
func TestReadWhileANodeIsLost(t *testing.T) {
	var told atomic.Bool
	silent := make(chan struct{})
	first := func(w http.ResponseWriter, r *http.Request) {
		if !told.CompareAndSwap(false, true) {
			<-silent
			return
		}
		_ = json.NewEncoder(w).Encode([]series.Position{{Generation: 1}})
	}
	third := func(w http.ResponseWriter, r *http.Request) {
		if !told.Load() {
			http.Error(w, "busy", http.StatusServiceUnavailable)
			return
		}
		_ = json.NewEncoder(w).Encode([]series.Position{})
	}
	var others []Node
	for id, handler := range map[string]http.HandlerFunc{"b": first, "c": third} {
		s := httptest.NewServer(handler)
		t.Cleanup(s.Close)
		others = append(others, at(id, s))
	}
	t.Cleanup(func() { close(silent) })
	r := ringOf(t, Node{ID: "a", Size: 3}, others...)
	r.open(lacking{})
	if err := r.look(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := r.Current(t.Context()); err != nil {
		t.Error(err)
	}
}

// slowProof is a node whose check of the catalog takes longer than a fetch may.
type slowProof struct{ lacking }

func (slowProof) RefreshForRead(ctx context.Context) error {
	if deadline, limited := ctx.Deadline(); limited && time.Until(deadline) <= standstill {
		return context.DeadlineExceeded
	}
	return errProofFinished
}

var errProofFinished = errors.New("the proof had enough time")

func TestProofDoesNotUseTheTimeForARepair(t *testing.T) {
	t.Parallel()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode([]series.Position{{Generation: 1, Origin: 2, Number: 1}})
	}))
	t.Cleanup(s.Close)
	r := ringOf(t, Node{ID: "a", Size: 3}, at("b", s))
	r.open(slowProof{})
	if err := errors.Join(r.look(t.Context()), r.Current(t.Context())); !errors.Is(err, errProofFinished) {
		t.Errorf("got %v", err)
	}
}
