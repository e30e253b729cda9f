package rebuild

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Differences are the data files about which a catalog and its bucket disagree. The names are sorted.
type Differences struct {
	Missing []string // Live files that the bucket lacks.
	// Unknown are the objects of which the catalog has no record. They are from an interrupted flush or job, or from commits that a
	// mirror's copy of the log lacks. Their age does not tell which, because a node may have flushed since the mirror was restored.
	Unknown []string
}

// Compare compares a catalog with its bucket, which must not have a cache.
func Compare(ctx context.Context, c *catalog.Catalog, b bucket.Bucket) (Differences, error) {
	objects, missing, err := listBucket(ctx, c.Snapshot(), b)
	if err != nil {
		return Differences{}, err
	}
	recorded, err := recordedFiles(ctx, c)
	if err != nil {
		return Differences{}, err
	}
	d := Differences{Missing: missing}
	for _, o := range objects {
		if _, ours := series.ParseObjectName(o.Name); ours && recorded[o.Name] == nil {
			d.Unknown = append(d.Unknown, o.Name)
		}
	}
	return d, nil
}

// KeepOrphans stops the deletion of objects that the catalog does not know, until an administrator allows it.
func KeepOrphans(ctx context.Context, c *catalog.Catalog) error {
	_, err := c.UpdateBucketProperty(ctx, owner.BlockedDeletionProperty("orphans"), func(string) string { return "1" })
	return err
}

// ReleaseOrphans undoes KeepOrphans, and reports whether they were kept. Garbage collection still refuses to delete too large a share.
func ReleaseOrphans(ctx context.Context, c *catalog.Catalog) (kept bool, err error) {
	_, err = c.UpdateBucketProperty(ctx, owner.BlockedDeletionProperty("orphans"), func(old string) string {
		kept = kept || old != ""
		return ""
	})
	return kept, err
}

// listBucket returns the objects of a bucket, and the sorted names of the live files that it lacks.
func listBucket(ctx context.Context, s *manifest.Snapshot, b bucket.Bucket) (objects []bucket.Info, missing []string, err error) {
	listed := map[string]bool{}
	err = b.List(ctx, "", func(i bucket.Info) error {
		objects, listed[i.Name] = append(objects, i), true
		return nil
	})
	if err != nil {
		return nil, nil, fmt.Errorf("list the bucket: %w", err)
	}
	for f := range s.All() {
		if listed[f.Name] {
			continue
		}
		// A listing can lack new objects, so only a request for the object itself shows that it is missing.
		o, err := b.Open(ctx, f.Name)
		if errors.Is(err, bucket.ErrNotFound) {
			missing = append(missing, f.Name)
			continue
		}
		if err != nil {
			return nil, nil, err
		}
		objects = append(objects, bucket.Info{Name: f.Name, Size: o.Size()})
		if err := o.Close(); err != nil {
			return nil, nil, err
		}
	}
	slices.Sort(missing)
	return objects, missing, nil
}
