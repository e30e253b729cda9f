// Package bucket keeps immutable objects by name.
//
// Life story: an object is written beside the others, nameless, and gets its
// name by Commit, whole and durable, or never. From then on it does not change
// until it is deleted. It is read at any place by any number of readers.
//
// That an object exists here says nothing about whether it counts: the catalog
// decides that. A process that dies between Commit and the catalog leaves an
// object that nobody names, which is collected later.
//
// Dir keeps objects in a directory. The interface is narrow enough for an object
// store that has no rename, no append and no directories; storagetest.RunBucket holds
// the tests that every Bucket passes.
package bucket

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"herringbone/internal/fsys"
	"herringbone/storage/series"
)

var (
	// ErrNotFound means that there is no object of that name.
	ErrNotFound = series.Errorf(series.ErrCorrupt, "object not found")
	// ErrExists means that there is an object of that name already.
	ErrExists = series.Errorf(series.ErrInvalid, "object already exists")
	// ErrFoundByLookup is the ErrExists of a store without conditional writes. Two writers at the same moment may both succeed there.
	ErrFoundByLookup = series.Errorf(ErrExists, "object already exists")
	// ErrName means that no object can have that name, see CheckName.
	ErrName = series.Errorf(series.ErrInvalid, "invalid object name")
)

// Bucket is a set of named, immutable objects.
//
// Concurrency: every method may be called from any goroutine, and of several
// writers of one name exactly one commits.
//
// Errors: ErrName where a name is given. Every other error than those listed at
// a method means that the outcome is unknown; repeating the call is harmless.
type Bucket interface {
	// Create begins an object. Nothing can be seen of it before Commit. The
	// context covers the writer's whole life: when it ends before Commit, Commit
	// fails. Exactly one of the writer's Commit and Abort should follow.
	Create(ctx context.Context, name string) (Writer, error)
	// Open opens an object for reading, or returns ErrNotFound.
	Open(ctx context.Context, name string) (Object, error)
	// Delete removes an object, durably. It is no error if there is none. Readers
	// that have it open may go on or get an error, but never other bytes.
	Delete(ctx context.Context, name string) error
	// List calls fn for each object whose name starts with prefix, in the byte
	// order of names. An error of fn ends the listing and is returned. Objects
	// that come and go meanwhile may be listed or not.
	List(ctx context.Context, prefix string, fn func(Info) error) error
	// Remote returns nil unless the objects are in an object store.
	Remote() Remote
}

// Writer writes one object. It is for one goroutine at a time.
type Writer interface {
	// Write appends to the object. The first error is kept: Commit returns it.
	io.Writer
	// Commit gives the object its name. When it returns nil, the whole object is
	// durable under that name; before, it may not be. ErrExists means that another
	// object has the name; it is as it was. After any other error the object is there
	// whole or not at all.
	Commit() error
	// Abort lets go of everything. After Commit, or a second time, it does nothing.
	Abort() error
}

// Object is an open object. ReadAt may be called from any goroutine.
type Object interface {
	io.ReaderAt
	io.Closer
	Size() int64 // Bytes.
}

// Info describes an object.
type Info struct {
	Name     string
	Size     int64 // Bytes.
	Modified time.Time
}

// List implements Bucket. It holds one directory a level in memory.
func (d *Directory) List(ctx context.Context, prefix string, fn func(Info) error) error {
	top, _ := path.Split(prefix) // The lowest directory that holds all of them.
	if top != "" && CheckName(strings.TrimSuffix(top, "/")) != nil {
		return nil // Nothing can have such a name.
	}
	return d.list(ctx, top, prefix, fn)
}

// list walks one directory, whose name is empty or ends with a slash.
func (d *Directory) list(ctx context.Context, dir, prefix string, fn func(Info) error) error {
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("list objects: %w", err)
	}
	entries, err := d.files.ReadDir(d.path(dir))
	if missing(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("list objects: %w", err)
	}
	// A directory stands where its first object's name would: after a-b, not
	// before, because a slash is greater than a hyphen.
	slices.SortFunc(entries, func(a, b fsys.Entry) int { return cmp.Compare(key(a), key(b)) })
	for _, e := range entries {
		name := dir + key(e)
		if !strings.HasPrefix(name, prefix) && !strings.HasPrefix(prefix, name) || CheckName(dir+e.Name) != nil {
			continue
		}
		if e.Dir {
			err = d.list(ctx, name, prefix, fn)
		} else if strings.HasPrefix(name, prefix) {
			err = d.visit(name, fn)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (d *Directory) visit(name string, fn func(Info) error) error {
	st, err := d.files.Stat(d.path(name))
	if missing(err) {
		return nil // Deleted since.
	}
	if err != nil {
		return fmt.Errorf("list objects: %w", err)
	}
	return fn(Info{Name: name, Size: st.Size, Modified: st.Modified})
}

func key(e fsys.Entry) string {
	if e.Dir {
		return e.Name + "/"
	}
	return e.Name
}

// Limits of names in bytes: those of directories and of object stores.
const (
	maxName = 1024
	maxPart = 255
)

// CheckName returns an error that wraps ErrName unless name is one that every
// kind of bucket can hold: parts joined by slashes, each of 1 to 255 bytes and
// not beginning with a dot, 1024 bytes in all, of printable UTF-8 without
// backslash. A name must not be another's directory: where there is a/b there
// can be no a/b/c.
func CheckName(name string) error {
	switch {
	case len(name) > maxName:
		return fmt.Errorf("%w %.100q…: %d bytes long, exceeding the limit of %d", ErrName, name, len(name), maxName)
	case !utf8.ValidString(name):
		return fmt.Errorf("%w %q: not valid UTF-8", ErrName, name)
	case strings.ContainsFunc(name, forbidden):
		return fmt.Errorf("%w %q: contains a forbidden character", ErrName, name)
	}
	for part := range strings.SplitSeq(name, "/") {
		switch {
		case part == "":
			return fmt.Errorf("%w %q: empty path component", ErrName, name)
		case part[0] == '.':
			return fmt.Errorf("%w %q: path component starts with a dot", ErrName, name)
		case len(part) > maxPart:
			return fmt.Errorf("%w %.100q…: path component is %d bytes long, exceeding the limit of %d", ErrName, name, len(part), maxPart)
		}
	}
	return nil
}

func forbidden(r rune) bool { return r == '\\' || !unicode.IsPrint(r) }
