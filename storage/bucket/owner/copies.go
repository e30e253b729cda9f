package owner

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"herringbone/storage/bucket"
	"herringbone/storage/series"
)

// copyName is that of a copy: its number and a random text.
var copyName = regexp.MustCompile(`^` + Directory + `copy-(\d{10})-[a-z0-9]+\.jsonl\.zst$`)

// Copies returns the copies of catalogs in a bucket, the newest last.
func Copies(ctx context.Context, b bucket.Bucket) (list []bucket.Info, err error) {
	err = b.List(ctx, Directory+"copy-", func(i bucket.Info) error {
		if copyName.MatchString(i.Name) {
			list = append(list, i)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list the catalog copies: %w", err)
	}
	return list, nil
}

// ReadCopy opens a copy for catalog.Import.
func ReadCopy(ctx context.Context, b bucket.Bucket, name string) (io.ReadCloser, error) {
	object, err := b.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	z, err := zstd.NewReader(io.NewSectionReader(object, 0, object.Size()), zstd.WithDecoderConcurrency(1))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("read %s: %w", name, err), object.Close())
	}
	return copyReader{z, object}, nil
}

type copyReader struct {
	*zstd.Decoder
	object bucket.Object
}

// Read implements io.Reader. What cannot be decompressed is damaged.
func (r copyReader) Read(p []byte) (int, error) {
	n, err := r.Decoder.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = series.Errorf(series.ErrCorrupt, "%w", err)
	}
	return n, err
}

func (r copyReader) Close() error {
	r.Decoder.Close()
	return r.object.Close()
}

// ErrNewerCopy means that another catalog with the same identity has written to the bucket more recently.
var ErrNewerCopy = series.Errorf(series.ErrInvalid, "the bucket has a newer copy of the catalog")

// CheckNewest returns an error that wraps ErrNewerCopy if the catalog has neither written nor adopted the newest copy in the bucket.
func (o *Owner) CheckNewest(ctx context.Context) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	existing, err := Copies(ctx, o.Bucket)
	if err != nil || len(existing) == 0 {
		return err
	}
	newest := existing[len(existing)-1]
	known, err := o.Catalog.BucketProperty(ctx, CopiesProperty)
	if err != nil || slices.Contains(strings.Fields(known), newest.Name) {
		return err
	}
	return series.Errorf(ErrNewerCopy, "the catalog is stale: another node has been using %s with a copy of this catalog since %s, or this catalog was restored from a backup. "+
		Remedies, o.Place, newest.Modified.UTC().Format(time.RFC3339))
}

// Adopt makes the catalog the one that the bucket belongs to, as it is: the other one's nodes
// must not run any more. It is an error if the catalog knows no file of the bucket.
func (o *Owner) Adopt(ctx context.Context) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	all, known, err := o.countFiles(ctx)
	if err != nil {
		return err
	}
	if all > 0 && known == 0 {
		return o.unknown(all)
	}
	m, err := o.readMark(ctx)
	if errors.Is(err, bucket.ErrNotFound) {
		return o.check(ctx)
	}
	if err != nil {
		return err
	}
	return o.adopt(ctx, m)
}

func (o *Owner) adopt(ctx context.Context, m mark) error {
	existing, err := Copies(ctx, o.Bucket)
	if err != nil {
		return err
	}
	if _, err := o.Catalog.UpdateBucketProperty(ctx, IdentityProperty, func(string) string { return m.Catalog }); err != nil {
		return err
	}
	if len(existing) == 0 {
		return nil
	}
	_, err = o.Catalog.UpdateBucketProperty(ctx, CopiesProperty, func(string) string { return existing[len(existing)-1].Name })
	return err
}
