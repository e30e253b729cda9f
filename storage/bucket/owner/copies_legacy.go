package owner

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"herringbone/storage/bucket"
	"herringbone/storage/series"
)

// This file is only needed for stores at format version 1, which have no log. They write copies of the catalog to the bucket,
// and compare them to detect a second catalog with the same identity.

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

func (o *Owner) mayDeleteWithoutLog(ctx context.Context, removed time.Time) (bool, error) {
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
