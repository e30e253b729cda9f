package ring

import (
	"errors"
	"net/http"
	"testing"

	"herringbone/internal/seed"
	"herringbone/storage/series"
)

func TestCheckedPointsSurviveForwarding(t *testing.T) {
	t.Parallel()
	rng := seed.Rand(t)
	for range 200 {
		n := rng.IntN(20)
		sent, received := &series.Batch{Entries: make([]series.Entry, n)}, &series.Batch{Entries: make([]series.Entry, n)}
		for i := range n {
			sent.Entries[i].CheckedPoint = []uint32{0, 1, 2, 3 | series.ExactStart}[rng.IntN(4)]
		}
		if err := decodeCheckedPoints(encodeCheckedPoints(sent), received); err != nil {
			t.Fatal(err)
		}
		describe := func(b *series.Batch, i int) [3]bool {
			point := b.Entries[i].CheckedPoint
			return [3]bool{point != 0, i > 0 && point == b.Entries[i-1].CheckedPoint, point&series.ExactStart != 0}
		}
		for i := range n {
			if describe(sent, i) != describe(received, i) {
				t.Fatalf("entry %d: sent %v, received %v", i, sent.Entries, received.Entries)
			}
		}
	}
}

func TestCheckedPointsHeader(t *testing.T) {
	t.Parallel()
	b := &series.Batch{Entries: make([]series.Entry, maxMarks+100)}
	if header := encodeCheckedPoints(b); header != "" {
		t.Errorf("a batch without checked points has a header of %d bytes", len(header))
	}
	for i := range b.Entries {
		b.Entries[i].CheckedPoint = 1
	}
	header := encodeCheckedPoints(b)
	if len(header) > http.DefaultMaxHeaderBytes/2 || header != encodeCheckedPoints(&series.Batch{Entries: b.Entries[:maxMarks]}) {
		t.Errorf("the header of a huge batch has %d bytes", len(header))
	}
	if err := decodeCheckedPoints("?", b); !errors.Is(err, series.ErrInvalid) {
		t.Errorf("a malformed header: %v", err)
	}
}
