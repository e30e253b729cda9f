package wal

import (
	"testing"

	"herringbone/internal/fsys"
)

// fill makes segment 1 with records of the given size.
func fill(t testing.TB, dir string, bytes, record int) {
	s, err := Create(fsys.OS, dir, 1)
	if err != nil {
		t.Fatal(err)
	}
	rec := make([]byte, record)
	for i := range bytes / record {
		rec[0] = byte(i)
		pos, err := s.Enqueue(rec)
		if err == nil && i%16 == 0 {
			err = s.Sync(pos)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}
