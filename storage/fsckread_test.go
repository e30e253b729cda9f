package storage

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"syscall"
	"testing"

	"herringbone/storage/bucket"
	"herringbone/storage/fsck"
)

// failingBucket has objects that cannot be read.
type failingBucket struct {
	bucket.Bucket
	errs map[string]error
}

func (b failingBucket) Open(ctx context.Context, name string) (bucket.Object, error) {
	o, err := b.Bucket.Open(ctx, name)
	if err == nil && b.errs[name] != nil {
		return failingObject{o, b.errs[name]}, nil
	}
	return o, err
}

type failingObject struct {
	bucket.Object
	err error
}

func (o failingObject) ReadAt([]byte, int64) (int, error) {
	return 0, &fs.PathError{Op: "read", Path: "object", Err: o.err}
}

// Files that the disk does not give back are findings, and the others are checked. Where
// nothing can be read for now, nothing is said of the files.
func TestFsckGoesOnAfterAFileThatCannotBeRead(t *testing.T) {
	r := newRig(t, nil)
	for i := range 3 {
		r.append(floats(fmt.Sprint("m", i), 1000))
		r.flush()
	}
	b := failingBucket{r.bucket, map[string]error{}}
	r.bucket = b
	var names []string
	for f := range r.store.Snapshot().All() {
		names = append(names, f.Name)
		b.errs[f.Name] = syscall.EIO
	}
	wantFindings(t, r.fsck(fsck.Options{}), fsck.Damaged, names...)
	b.errs[names[1]] = syscall.EMFILE
	err := fsck.Run(t.Context(), r.fs, b, r.catalog, r.dir, fsck.Options{Node: r.opts.Node}, func(fsck.Finding) {})
	if !errors.Is(err, syscall.EMFILE) {
		t.Errorf("without descriptors: %v", err)
	}
}
