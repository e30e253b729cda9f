package catalogtest

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"testing"

	"github.com/klauspost/compress/zstd"

	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
)

// Exporter is a catalog that can be copied.
type Exporter interface {
	owner.Catalog
	Export(ctx context.Context, begin func() (io.Writer, error)) (version int64, err error)
}

// SaveCopy writes the next copy of a catalog to its bucket, as releases did at format version 1. The catalog must own the bucket
// and know its newest copy.
func SaveCopy(t testing.TB, c Exporter, b bucket.Bucket) {
	t.Helper()
	ctx, own := t.Context(), owner.New(owner.Options{Catalog: c, Bucket: b, Alone: true})
	must(t, own.Check(ctx))
	must(t, own.CheckNewest(ctx))
	existing, err := owner.Copies(ctx, b)
	must(t, err)
	last := 0
	if len(existing) > 0 {
		_, err = fmt.Sscanf(existing[len(existing)-1].Name, owner.Directory+"copy-%d-", &last)
		must(t, err)
	}
	name := fmt.Sprintf("%scopy-%010d-test.jsonl.zst", owner.Directory, last+1)
	_, err = c.UpdateBucketProperty(ctx, owner.CopiesProperty, func(old string) string { return old + " " + name })
	must(t, err)
	WriteCopy(t, c, b, name)
}

// WriteCopy writes a catalog to an object that owner.ReadCopy can read.
func WriteCopy(t testing.TB, c Exporter, b bucket.Bucket, name string) {
	t.Helper()
	var text bytes.Buffer
	_, err := c.Export(t.Context(), func() (io.Writer, error) {
		text.Reset()
		return &text, nil
	})
	must(t, err)
	z, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	must(t, err)
	w, err := b.Create(t.Context(), name)
	must(t, err)
	_, err = w.Write(z.EncodeAll(text.Bytes(), nil))
	must(t, err)
	must(t, w.Commit())
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("copy the catalog to the bucket: %v", err)
	}
}
