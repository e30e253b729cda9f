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
	Unknown []string // Objects of which the catalog has no record.
	// Later are the unknown objects that were written after all recorded files. They are from an interrupted flush or job,
	// or from commits that a mirror's copy of the log lacks.
	Later []string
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
	var lastID string
	for _, f := range recorded {
		lastID = max(lastID, f.ID)
	}
	d := Differences{Missing: missing}
	for _, o := range objects {
		parts, ours := series.ParseObjectName(o.Name)
		if !ours || recorded[o.Name] != nil {
			continue
		}
		d.Unknown = append(d.Unknown, o.Name)
		if parts.ID > lastID {
			d.Later = append(d.Later, o.Name)
		}
	}
	return d, nil
}

// KeepOrphans stops the deletion of objects that the catalog does not know, until an administrator allows it.
func KeepOrphans(ctx context.Context, c *catalog.Catalog) error {
	_, err := c.UpdateBucketProperty(ctx, owner.BlockedDeletionProperty("orphans"), func(string) string { return "1" })
	return err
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
