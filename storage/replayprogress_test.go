package storage

import (
	"bytes"
	"log/slog"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

type writerFunc func([]byte)

func (f writerFunc) Write(p []byte) (int, error) {
	f(p)
	return len(p), nil
}

func TestReplayProgressAdvancesWithinSegment(t *testing.T) {
	t.Parallel()
	first, _ := open(t, func(*Options) {})
	if _, err := first.Append(t.Context(), "default", floats("m", 1, 2, 3)); err != nil {
		t.Fatal(err)
	}
	// The second store finds the WAL as after a crash. It logs the segment before it counts that as a whole.
	var s *Store
	var during int64
	log := slog.New(slog.NewTextHandler(writerFunc(func(line []byte) {
		if bytes.Contains(line, []byte("replayed WAL segment")) {
			during, _ = s.Progress()
		}
	}), nil))
	s, err := Open(t.Context(), first.fs, first.bucket, first.catalog, first.opts, prometheus.NewRegistry(), log)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if err := s.Replay(t.Context()); err != nil {
		t.Fatal(err)
	}
	if done, total := s.Progress(); during == 0 || during > total || done != total {
		t.Errorf("%d bytes during the replay and %d after it, of %d", during, done, total)
	}
}
