package rebuild

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
)

// MissingFiles returns the sorted names of the live files that a bucket lacks. The bucket must not have a cache.
func MissingFiles(ctx context.Context, s *manifest.Snapshot, b bucket.Bucket) ([]string, error) {
	_, missing, err := listBucket(ctx, s, b)
	return missing, err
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
