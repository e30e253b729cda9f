package read

import (
	"context"
	"errors"
	"testing"

	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
)

// panicking is a bucket whose first Open panics. It has no objects.
type panicking struct {
	bucket.Bucket
	opened int
}

func (*panicking) Remote() bucket.Remote { return nil }

func (p *panicking) Open(context.Context, string) (bucket.Object, error) {
	if p.opened++; p.opened == 1 {
		panic("while opening")
	}
	return nil, errors.New("no such object")
}

// A file whose opening panics is opened again by the next query.
func TestOpeningAgainAfterAPanic(t *testing.T) {
	b := &panicking{}
	c, file := NewFileCache(b, 1<<20, 0), &manifest.File{ID: "a", Kind: manifest.Samples}
	func() {
		defer func() { _ = recover() }()
		_, _ = c.Acquire(t.Context(), file)
	}()
	if _, err := c.Acquire(t.Context(), file); err == nil || b.opened != 2 {
		t.Errorf("error %v after %d tries", err, b.opened)
	}
}
