package compactor

import (
	"context"
	"fmt"

	"herringbone/internal/human"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
)

// withoutLastCopies returns the removed files whose possible replacements are all in the bucket, and an error if there
// are others. A bucket that was restored from a mirror can have the inputs of a compaction and its commit, but not its
// output. The inputs are then the only copy of their samples.
func (c *Collector) withoutLastCopies(ctx context.Context, due []catalog.DeletedFile) ([]catalog.DeletedFile, error) {
	s, stored := c.catalog.Snapshot(), map[string]bool{}
	var safe []catalog.DeletedFile
	var missing string
	for i := range due {
		complete := true
		for _, name := range replacements(s, &due[i].File) {
			found, known := stored[name]
			if !known { // A listing, because the cache could answer Open.
				err := c.bucket.List(ctx, name, func(o bucket.Info) error {
					found = found || o.Name == name
					return nil
				})
				if err != nil {
					return nil, fmt.Errorf("garbage collection: look for %s: %w", name, err)
				}
				stored[name] = found
			}
			if !found {
				complete, missing = false, name
			}
		}
		if complete {
			safe = append(safe, due[i])
		}
	}
	if missing == "" {
		return safe, nil
	}
	return safe, fmt.Errorf("garbage collection: keeping %s that may have the only copy of the samples in missing files, such as %s",
		human.Count(len(due)-len(safe), "replaced file"), missing)
}

// replacements returns the names of the live files that compaction may have written from f.
func replacements(s *manifest.Snapshot, f *manifest.File) (names []string) {
	for _, g := range s.Files(f.Tenant, f.Kind, f.MinT, f.MaxT) {
		if !g.Flushed() && g.Partition == f.Partition && g.Seq >= f.Seq {
			names = append(names, g.Name)
		}
	}
	return names
}
