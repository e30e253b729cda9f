package gc

import (
	"context"
	"errors"
	"fmt"
	"path"

	"herringbone/internal/human"
	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// A bucket that was restored from a mirror of a running store can lack a live file, and still have the files that it was
// made from, or that were made from it. They are removed files or orphans, and the only copy of its data.
//
// So garbage collection deletes no object while a live file of the same tenant, partition and days is missing. That covers
// every kind of job, because none moves data to another partition or day. Keeping an object changes no query result.

// area is the part of the store that a file belongs to.
type area struct {
	tenant series.Tenant
	folder string // See series.PartitionFolder.
	days   series.Unit
}

func areaOfFile(f *manifest.File) area {
	return area{f.Tenant, series.PartitionFolder(f.Partition), series.Unit{Day: f.Day, Days: f.Days}}
}

// areaOfObject returns the zero area, which has no files, if name is not that of a data file.
func areaOfObject(name string) area {
	p, ok := series.ParseObjectName(name)
	if !ok {
		return area{}
	}
	return area{p.Tenant, path.Base(path.Dir(name)), series.Unit{Day: p.Day, Days: p.Days}}
}

// withoutLastCopies returns the garbage whose areas have all their live files, and an error if there is other garbage.
func withoutLastCopies[T any](ctx context.Context, c *Collector, garbage []T, areaOf func(T) area) ([]T, error) {
	check := areaCheck{snapshot: c.catalog.Snapshot(), bucket: c.stored, listed: map[string]bool{}, stored: map[string]bool{}}
	missingIn := map[area]string{}
	var safe []T
	var example string
	for _, object := range garbage {
		a := areaOf(object)
		missing, checked := missingIn[a]
		if !checked {
			var err error
			missing, err = check.missingFile(ctx, a)
			if err != nil {
				return nil, err
			}
			missingIn[a] = missing
		}
		if missing == "" {
			safe = append(safe, object)
		} else {
			example = missing
		}
	}
	if example == "" {
		return safe, nil
	}
	return safe, fmt.Errorf("keeping %s that may have the only copy of the samples in missing files, such as %s. "+
		"Put those files back, or stop all nodes and run \"herringbone catalog rebuild --salvage --allow-missing-files\"",
		human.Count(len(garbage)-len(safe), "file"), example)
}

// areaCheck looks for live files in the bucket. It lists their directories, once each, which saves a request per file.
type areaCheck struct {
	snapshot *manifest.Snapshot
	bucket   bucket.Bucket
	listed   map[string]bool // By directory.
	stored   map[string]bool // By object name.
}

// missingFile returns the name of a live file in an area that the bucket lacks, or "" if there is none.
func (c *areaCheck) missingFile(ctx context.Context, a area) (string, error) {
	for _, kind := range c.snapshot.Kinds(a.tenant) {
		for _, f := range c.snapshot.Files(a.tenant, kind, a.days.First(), a.days.End()-1) {
			if series.PartitionFolder(f.Partition) != a.folder {
				continue
			}
			found, err := c.exists(ctx, f.Name)
			if err != nil {
				return "", fmt.Errorf("look for %s: %w", f.Name, err)
			}
			if !found {
				return f.Name, nil
			}
		}
	}
	return "", nil
}

// exists reports whether the bucket has an object. A listing can lack new objects, so it requests any that is not listed.
func (c *areaCheck) exists(ctx context.Context, name string) (bool, error) {
	if err := c.listDirectoryOf(ctx, name); err != nil {
		return false, err
	}
	if c.stored[name] {
		return true, nil
	}
	o, err := c.bucket.Open(ctx, name)
	if errors.Is(err, bucket.ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	c.stored[name] = true
	return true, o.Close()
}

func (c *areaCheck) listDirectoryOf(ctx context.Context, name string) error {
	dir, _ := path.Split(name)
	if c.listed[dir] {
		return nil
	}
	c.listed[dir] = true
	return c.bucket.List(ctx, dir, func(o bucket.Info) error {
		c.stored[o.Name] = true
		return nil
	})
}
