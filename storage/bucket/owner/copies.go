package owner

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"herringbone/storage/bucket"
	"herringbone/storage/series"
)

const (
	// ownershipDelay is how long a process must have written the newest copies before it deletes anything.
	ownershipDelay = 30 * time.Minute
	// copyInterval is the interval between catalog copies of a process that may delete.
	copyInterval = 10 * time.Minute
	// maxRecordedCopies is how many of its own copies a catalog records.
	maxRecordedCopies = 50
)

// ErrNewerCopy means that another catalog with the same identity has written to the bucket more recently.
var ErrNewerCopy = series.Errorf(series.ErrInvalid, "the bucket has a newer copy of the catalog")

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
	o.mu.Lock()
	defer o.mu.Unlock()
	existing, err := Copies(ctx, o.Bucket)
	if err != nil {
		return false, err
	}
	if n := len(existing); n == 0 || existing[n-1].Name != o.last || !o.saved.After(removed) {
		if err := o.save(ctx); err != nil {
			return false, err
		}
	}
	return o.ownershipSettled(), nil
}

// ownershipSettled reports whether this process has written the newest copies for at least ownershipDelay.
func (o *Owner) ownershipSettled() bool {
	return !o.since.IsZero() && (o.Alone || o.Now().Sub(o.since) >= ownershipDelay)
}

// Save writes a copy of the catalog to the bucket. The error wraps ErrNewerCopy if another one
// has a right to it.
func (o *Owner) Save(ctx context.Context) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.save(ctx)
}

// CheckNewest returns an error that wraps ErrNewerCopy if the catalog did not write the newest copy in the bucket.
func (o *Owner) CheckNewest(ctx context.Context) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	existing, err := Copies(ctx, o.Bucket)
	if err != nil {
		return err
	}
	return o.compare(ctx, existing)
}

func (o *Owner) save(ctx context.Context) error {
	if err := o.check(ctx); err != nil {
		return err
	}
	existing, err := Copies(ctx, o.Bucket)
	if err != nil {
		return err
	}
	if logged, err := o.Catalog.ConfirmLog(ctx); logged || err != nil { // After the listing, so that no copy follows a checkpoint.
		return err
	}
	if err := o.compare(ctx, existing); err != nil {
		return err
	}
	number := 1
	if n := len(existing); n > 0 {
		if number, err = strconv.Atoi(copyName.FindStringSubmatch(existing[n-1].Name)[1]); err != nil {
			return err
		}
		number++
	}
	name := fmt.Sprintf("%scopy-%010d-%s.jsonl.zst", Directory, number, strings.ToLower(rand.Text()[:10]))
	if err := o.recordCopy(ctx, name); err != nil {
		return err
	}
	began := o.Now()
	if err := WriteCopy(ctx, o.Bucket, name, o.Catalog.Export); err != nil {
		return fmt.Errorf("write a copy of the catalog to %s: %w", o.Place, err)
	}
	if o.last, o.saved = name, began; o.since.IsZero() {
		o.since = began
	}
	if !o.ownershipSettled() || len(existing) == 0 {
		return nil
	}
	for _, old := range existing[:len(existing)-1] { // The one before stays, should the last be damaged.
		if err := o.Bucket.Delete(ctx, old.Name); err != nil {
			return err
		}
	}
	return nil
}

// recordCopy records in the catalog that it wrote a copy.
func (o *Owner) recordCopy(ctx context.Context, name string) error {
	_, err := o.Catalog.UpdateBucketProperty(ctx, CopiesProperty, func(old string) string {
		list := append(strings.Fields(old), name)
		return strings.Join(list[max(0, len(list)-maxRecordedCopies):], " ")
	})
	return err
}

// compare is an error if the last copy in the bucket is another catalog's. But who has used
// the bucket until now goes on: the other one has just been started.
func (o *Owner) compare(ctx context.Context, existing []bucket.Info) error {
	if len(existing) == 0 {
		return nil
	}
	newest := existing[len(existing)-1]
	known, err := o.Catalog.BucketProperty(ctx, CopiesProperty)
	if err != nil || newest.Name == o.last || slices.Contains(strings.Fields(known), newest.Name) {
		return err
	}
	own := slices.IndexFunc(existing, func(i bucket.Info) bool { return i.Name == o.last })
	if o.ownershipSettled() && own >= 0 && newest.Modified.Sub(existing[own].Modified) < ownershipDelay {
		o.Log.Warn("another node is using this bucket with a copy of this catalog; it will not delete anything, but it should be stopped", "bucket", o.Place, "wrote", newest.Name)
		return nil
	}
	o.since = time.Time{}
	return series.Errorf(ErrNewerCopy, "the catalog is stale: another node has been using %s with a copy of this catalog since %s, or this catalog was restored from a backup. "+
		Remedies, o.Place, newest.Modified.UTC().Format(time.RFC3339))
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
