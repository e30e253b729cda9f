package scrub

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"herringbone/storage/bucket"
)

// Damage that differs from read to read is not in the file.
func TestCorruptDownloadsDoNotQuarantineAnIntactFile(t *testing.T) {
	y := newTestNode(t, nil)
	f := y.add(nil)[0]
	for i := range 2 * readsTried {
		_ = y.Damaged(t.Context(), &f, fmt.Errorf("checksum is %d", i))
	}
	if got := y.quarantined(); len(got) != 0 {
		t.Fatalf("quarantined files: %v, want 0", got)
	}
	for range readsTried {
		_ = y.Damaged(t.Context(), &f, errors.New("too few rows"))
	}
	if got := y.quarantined(); len(got) != 1 {
		t.Fatalf("quarantined files: %v, want 1", got)
	}
}

// badDownload corrupts the first object that is opened. Like an object store's reader, that keeps what it has downloaded.
type badDownload struct {
	bucket.Bucket
	opened int
}

func (b *badDownload) Open(ctx context.Context, name string) (bucket.Object, error) {
	o, err := b.Bucket.Open(ctx, name)
	if b.opened++; b.opened == 1 {
		o = corruptObject{o}
	}
	return o, err
}

type corruptObject struct{ bucket.Object }

func (o corruptObject) ReadAt(p []byte, off int64) (int, error) {
	n, err := o.Object.ReadAt(p, off)
	p[0] ^= 1
	return n, err
}

func TestScrubDownloadsASuspectFileAgain(t *testing.T) {
	y := newTestNode(t, nil)
	f := y.add(nil)[0]
	if v, err := NewWalk(0).Read(t.Context(), &badDownload{Bucket: y.bucket}, &f); err != nil || v.What != "" {
		t.Errorf("an intact file: %+v, %v", v, err)
	}
}
