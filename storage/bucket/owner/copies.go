package owner

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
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

// MayDelete reports whether the objects of files that were removed from the catalog before
// some time may be deleted: the last copy in the bucket knows of all these removals, and is
// written if it does not, and it is certain that no other catalog has the same identity. If one
// has, the error wraps ErrNewerCopy. A catalog with a log only has to be current.
func (o *Owner) MayDelete(ctx context.Context, removed time.Time) (bool, error) {
	if logged, err := o.Catalog.ConfirmLog(ctx); logged || err != nil {
		return err == nil, err
	}
	return o.mayDeleteWithoutLog(ctx, removed)
}

// WriteCopy writes what export writes to an object, for ReadCopy. See catalog.Catalog.Export.
func WriteCopy(ctx context.Context, b bucket.Bucket, name string, export func(ctx context.Context, begin func() (io.Writer, error)) (int64, error)) (err error) {
	var w bucket.Writer
	var z *zstd.Encoder
	defer func() {
		if w != nil {
			err = errors.Join(err, w.Abort()) // Harmless after Commit.
		}
	}()
	_, err = export(ctx, func() (io.Writer, error) {
		if w != nil {
			if err := w.Abort(); err != nil {
				return nil, err
			}
		}
		var err error
		if w, err = b.Create(ctx, name); err != nil {
			return nil, err
		}
		z, err = zstd.NewWriter(w, zstd.WithEncoderConcurrency(1))
		return z, err
	})
	if err != nil {
		return err
	}
	if err := z.Close(); err != nil {
		return err
	}
	return w.Commit()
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
	if n := len(existing); n > 0 {
		return o.recordCopy(ctx, existing[n-1].Name)
	}
	return nil
}
