package backup

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"herringbone/internal/work"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// ErrDamaged marks errors about an object that is missing or corrupt. Retrying does not help, and
// other objects are not affected.
var ErrDamaged = series.Errorf(series.ErrCorrupt, "missing or corrupt object")

func missingError(name string) error {
	return series.Errorf(errors.Join(ErrDamaged, bucket.ErrNotFound), "%s is missing", name)
}

func corruptError(name, why string) error {
	return series.Errorf(ErrDamaged, "%s is corrupt: %s", name, why)
}

const (
	wrongSize     = "it does not have the recorded size"
	wrongChecksum = "it does not match its checksum"
)

// damage collects errors that wrap ErrDamaged. It is safe for concurrent use.
type damage struct {
	mu    sync.Mutex
	found []string
}

// collect records err if it wraps ErrDamaged, and returns any other error.
func (d *damage) collect(err error) error {
	if !errors.Is(err, ErrDamaged) {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.found = append(d.found, err.Error())
	return nil
}

func (d *damage) list() []string { return slices.Compact(slices.Sorted(slices.Values(d.found))) }

// err returns an error that names every damaged object, or nil if there is none.
func (d *damage) err() error {
	if len(d.found) == 0 {
		return nil
	}
	return series.Errorf(ErrDamaged, "the restore point is damaged:\n  %s", strings.Join(d.list(), "\n  "))
}

// Opener opens objects for reading. It returns bucket.ErrNotFound for a missing object.
type Opener interface {
	Open(ctx context.Context, name string) (bucket.Object, error)
}

// CopyFile copies one file and verifies its checksum. The object store makes the copy if it can.
// The error wraps ErrDamaged if the source is missing or corrupt. pace may be nil.
//
// The caller believes that the file is not at the destination. Otherwise use ReplaceFile.
func CopyFile(ctx context.Context, from Opener, to bucket.Bucket, f catalog.ExportedFile, pace *work.Pace) error {
	if remote := to.Remote(); remote != nil {
		copied, err := remote.CopyFrom(ctx, from, f.Name, f.Size, f.SHA256)
		if err != nil {
			return err
		}
		if copied { // A failed asynchronous copy leaves an empty object behind, which CopyFrom accepts.
			if err := checkSize(ctx, to, f); !errors.Is(err, ErrDamaged) {
				return err
			}
		}
	}
	return ReplaceFile(ctx, from, to, f, pace)
}

// ReplaceFile is CopyFile for a destination that may hold a corrupt copy. That copy is only deleted
// after the source has proved to be intact.
func ReplaceFile(ctx context.Context, from Opener, to bucket.Bucket, f catalog.ExportedFile, pace *work.Pace) error {
	if err := uploadFile(ctx, from, to, f, pace); !errors.Is(err, bucket.ErrExists) {
		return err
	}
	if err := CheckFile(ctx, to, f); !errors.Is(err, ErrDamaged) {
		return err
	}
	if err := to.Delete(ctx, f.Name); err != nil {
		return err
	}
	return uploadFile(ctx, from, to, f, pace)
}

func uploadFile(ctx context.Context, from Opener, to bucket.Bucket, f catalog.ExportedFile, pace *work.Pace) error {
	w, err := to.Create(ctx, f.Name)
	if err != nil {
		return err
	}
	var out io.Writer = w
	if pace != nil {
		out = pace.Writer(w)
	}
	if err := readFile(ctx, from, f, out); err != nil {
		return errors.Join(err, w.Abort())
	}
	return w.Commit()
}

// CheckFile reads a file and returns an error that wraps ErrDamaged if it is missing or corrupt.
func CheckFile(ctx context.Context, from Opener, f catalog.ExportedFile) error {
	return readFile(ctx, from, f, io.Discard)
}

func checkSize(ctx context.Context, from Opener, f catalog.ExportedFile) error {
	o, err := openSized(ctx, from, f.Name, f.Size)
	if err != nil {
		return err
	}
	return o.Close()
}

// anySize is the size of an object whose size is not recorded anywhere.
const anySize = -1

func openSized(ctx context.Context, from Opener, name string, size int64) (bucket.Object, error) {
	o, err := from.Open(ctx, name)
	switch {
	case errors.Is(err, bucket.ErrNotFound):
		return nil, missingError(name)
	case err == nil && size != anySize && o.Size() != size:
		return nil, errors.Join(corruptError(name, wrongSize), o.Close())
	}
	return o, err
}

// copyBuffer is large enough to bypass the write buffer of a directory bucket.
const copyBuffer = 256 << 10

func readFile(ctx context.Context, from Opener, f catalog.ExportedFile, w io.Writer) error {
	o, err := openSized(ctx, from, f.Name, f.Size)
	if err != nil {
		return err
	}
	defer o.Close() // Only read.
	sum := sha256.New()
	if _, err := io.CopyBuffer(io.MultiWriter(w, sum), io.NewSectionReader(o, 0, f.Size), make([]byte, max(1, min(copyBuffer, f.Size)))); err != nil {
		return fmt.Errorf("copy %s: %w", f.Name, err)
	}
	if [sha256.Size]byte(sum.Sum(nil)) != f.SHA256 {
		return corruptError(f.Name, wrongChecksum)
	}
	return nil
}

// Object is an entry of a manifest. Version 0.3.0 recorded neither size nor checksum.
type Object struct {
	Name   string `json:"name"`
	Size   int64  `json:"size"`
	SHA256 string `json:"sha256"`
}

func checksum(content []byte) string {
	sum := sha256.Sum256(content)
	return hex.EncodeToString(sum[:])
}

// unchecked returns the Object for a name whose size and checksum are not known.
func unchecked(name string) Object { return Object{Name: name, Size: anySize} }

// readObject returns the content of an object that fits in memory.
func readObject(ctx context.Context, from Opener, want Object) ([]byte, error) {
	o, err := openSized(ctx, from, want.Name, want.Size)
	if err != nil {
		return nil, err
	}
	defer o.Close() // Only read.
	content := make([]byte, o.Size())
	if _, err := io.ReadFull(io.NewSectionReader(o, 0, o.Size()), content); err != nil {
		return nil, fmt.Errorf("read %s: %w", want.Name, err)
	}
	if want.SHA256 != "" && checksum(content) != want.SHA256 {
		return nil, corruptError(want.Name, wrongChecksum)
	}
	return content, nil
}

func writeObject(ctx context.Context, b bucket.Bucket, name string, content []byte) (Object, error) {
	w, err := b.Create(ctx, name)
	if err != nil {
		return Object{}, err
	}
	if _, err := w.Write(content); err != nil {
		return Object{}, errors.Join(err, w.Abort())
	}
	return Object{Name: name, Size: int64(len(content)), SHA256: checksum(content)}, w.Commit()
}

// inventory is a listing of a bucket, by object name.
type inventory map[string]bucket.Info

func list(ctx context.Context, b bucket.Bucket, prefix string) (inventory, error) {
	all := inventory{}
	err := b.List(ctx, prefix, func(i bucket.Info) error {
		all[i.Name] = i
		return nil
	})
	return all, err
}

// check returns an error that wraps ErrDamaged unless the listing has an object of that name and size.
func (v inventory) check(name string, size int64) error {
	switch i, ok := v[name]; {
	case !ok:
		return missingError(name)
	case size != anySize && i.Size != size:
		return corruptError(name, wrongSize)
	}
	return nil
}

var errFound = errors.New("found")

// first returns the first object name with the prefix that match accepts, or "".
func first(ctx context.Context, b bucket.Bucket, prefix string, match func(name string) bool) (name string, err error) {
	err = b.List(ctx, prefix, func(i bucket.Info) error {
		if !match(i.Name) {
			return nil
		}
		name = i.Name
		return errFound
	})
	if errors.Is(err, errFound) {
		err = nil
	}
	return name, err
}

func anyName(string) bool { return true }
