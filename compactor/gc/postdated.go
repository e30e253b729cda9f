package gc

import (
	"context"
	"slices"
	"sync"
	"time"

	"herringbone/storage/catalog"
)

// This file finds what was removed while the clock was ahead, and would stay until that date. The true time of the removal is
// unknown, and a query may still read the object. So its grace period counts from when this process first saw it.

// sightings has the time at which each postdated removal was first seen.
type sightings struct {
	mu             sync.Mutex
	files, iceberg map[string]time.Time // By object name.
}

// duePostdated returns the postdated files and Iceberg objects that may be deleted now.
func (c *Collector) duePostdated(ctx context.Context, now time.Time) ([]catalog.DeletedFile, []string, error) {
	files, objects, err := c.catalog.Postdated(ctx, collectMost)
	if err != nil {
		return nil, nil, err
	}
	names := make([]string, len(files))
	for i := range files {
		names[i] = files[i].Name
	}
	seen := &c.postdated
	seen.mu.Lock()
	defer seen.mu.Unlock()
	seen.files, seen.iceberg = firstSeen(seen.files, names, now), firstSeen(seen.iceberg, objects, now)
	files = slices.DeleteFunc(files, func(f catalog.DeletedFile) bool {
		age := now.Sub(seen.files[f.Name])
		return age <= c.objects.Grace || f.FieldSet != 0 && age <= c.objects.IcebergHold
	})
	objects = slices.DeleteFunc(objects, func(name string) bool { return now.Sub(seen.iceberg[name]) <= c.objects.IcebergHold })
	return files, objects, nil
}

// firstSeen returns the earlier time of each name, or now if it has none.
func firstSeen(earlier map[string]time.Time, names []string, now time.Time) map[string]time.Time {
	times := make(map[string]time.Time, len(names))
	for _, name := range names {
		times[name] = now
		if at, found := earlier[name]; found && at.Before(now) {
			times[name] = at
		}
	}
	return times
}
