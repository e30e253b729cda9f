package journal

import (
	"context"
	"slices"
	"strings"

	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog/logstore"
)

// viewFor is Store.View for a database at p, which an earlier release may have used to claim the bucket. A claim records the
// name of the last checkpoint.
func viewFor(ctx context.Context, b logstore.Store, d *Database, p Position) (logstore.View, error) {
	v, err := b.View(ctx)
	sameStore := v.Head != nil && p.Store == v.Head.Store && p.Restored == v.Head.Restored
	mayHaveClaimed := sameStore && p.Log.Seq == 0 && p.Epoch > v.Head.StoreEpoch
	if !mayHaveClaimed {
		return v, err
	}
	var claimed string
	err = d.Read(ctx, func(t *Tx) (err error) {
		claimed, err = ReadBucketProperty(ctx, t, owner.CopiesProperty)
		return err
	})
	if slices.ContainsFunc(v.Checkpoints, func(c logstore.Checkpoint) bool { return strings.Contains(claimed, c.Name) }) {
		v = v.Abandoned()
	}
	return v, err
}

// HasLog reports whether a bucket has a catalog log.
func HasLog(ctx context.Context, b bucket.Bucket) (bool, error) {
	v, err := logstore.New(b).View(ctx)
	return v.Last > 0, err
}
