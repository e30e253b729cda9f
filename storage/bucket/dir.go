package bucket

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"

	"herringbone/internal/fsys"
	"herringbone/storage/series"
)

// tempDir holds the objects that have no name yet. No name can begin with it.
const tempDir = ".tmp"

// Directory is a Bucket in a directory: an object is the file of its name.
// Directories that become empty stay.
type Directory struct {
	files fsys.FS
	root  string
	temps atomic.Uint64 // How many temporary files were made.

	made sync.Map // Paths of directories that are durable.
}

var _ Bucket = (*Directory)(nil)

// Remote implements Bucket.
func (*Directory) Remote() Remote { return nil }

// Dir opens the bucket in the directory root and makes it if needed. What
// writers left unnamed is removed, so only one process may have it open: the
// caller holds a lock.
func Dir(files fsys.FS, root string) (*Directory, error) {
	d := &Directory{files: files, root: filepath.Clean(root)}
	if err := fsys.MkdirAll(files, d.path(tempDir)); err != nil {
		return nil, fmt.Errorf("open bucket: %w", err)
	}
	left, err := files.ReadDir(d.path(tempDir))
	if err != nil {
		return nil, fmt.Errorf("open bucket: %w", err)
	}
	for _, e := range left {
		if err := files.Remove(d.path(tempDir + "/" + e.Name)); err != nil {
			return nil, fmt.Errorf("open bucket: remove temporary object: %w", err)
		}
	}
	return d, nil
}

// ReadDir returns the bucket in a directory for reading only: another process may have it open.
func ReadDir(files fsys.FS, root string) *Directory {
	return &Directory{files: files, root: filepath.Clean(root)}
}

func (d *Directory) path(name string) string { return filepath.Join(d.root, filepath.FromSlash(name)) }

// makeParent makes the directories that an object needs. One that was made by
// another goroutine, or a process before, counts only when it is durable too. Writers do
// this side by side: the disk syncs several directories in hardly more time than one.
func (d *Directory) makeParent(name string) error {
	dir := d.path(path.Dir(name))
	if _, ok := d.made.Load(dir); ok {
		if _, err := d.files.Stat(dir); !missing(err) { // An administrator may have removed it.
			return nil
		}
	}
	if err := fsys.MkdirAll(d.files, dir); err != nil {
		return err
	}
	d.made.Store(dir, nil)
	return nil
}

// Create implements Bucket.
func (d *Directory) Create(ctx context.Context, name string) (Writer, error) {
	if err := errors.Join(CheckName(name), ctx.Err()); err != nil {
		return nil, fmt.Errorf("create object: %w", err)
	}
	temp := d.path(tempDir + "/" + strconv.FormatUint(d.temps.Add(1), 10))
	f, err := d.files.Create(temp)
	if err != nil {
		return nil, fmt.Errorf("create object %s: %w", name, series.Classify(err))
	}
	return &writer{
		ctx: ctx, files: d.files, temp: temp, name: name, path: d.path(name), place: d.makeParent,
		file: f, buf: bufio.NewWriterSize(f, writeBuffer),
	}, nil
}

// Open implements Bucket.
func (d *Directory) Open(ctx context.Context, name string) (_ Object, err error) {
	if err := errors.Join(CheckName(name), ctx.Err()); err != nil {
		return nil, fmt.Errorf("open object: %w", err)
	}
	st, err := d.files.Stat(d.path(name))
	if missing(err) || err == nil && st.Dir {
		return nil, fmt.Errorf("open object %s: %w", name, ErrNotFound)
	}
	if err != nil { // Its size would be taken for 0, and the object for damaged.
		return nil, fmt.Errorf("open object %s: %w", name, series.Classify(err))
	}
	f, err := d.files.Open(d.path(name))
	if missing(err) {
		return nil, fmt.Errorf("open object %s: %w", name, ErrNotFound)
	}
	if err != nil {
		return nil, fmt.Errorf("open object %s: %w", name, series.Classify(err))
	}
	return &object{File: f, size: st.Size}, nil // An object never changes its size.
}

// Delete implements Bucket.
func (d *Directory) Delete(ctx context.Context, name string) error {
	if err := errors.Join(CheckName(name), ctx.Err()); err != nil {
		return fmt.Errorf("delete object: %w", err)
	}
	if st, err := d.files.Stat(d.path(name)); err == nil && st.Dir {
		return nil
	}
	if err := d.files.Remove(d.path(name)); err != nil && !missing(err) {
		return fmt.Errorf("delete object %s: %w", name, err)
	}
	// Also if it was missing: an earlier Delete may have stopped here.
	if err := d.files.SyncDir(d.path(path.Dir(name))); err != nil && !missing(err) {
		return fmt.Errorf("delete object %s: sync directory: %w", name, err)
	}
	return nil
}

// missing is also true where a part of the path is a file.
func missing(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

type object struct {
	fsys.File
	size int64
}

func (o *object) Size() int64 { return o.size }

// ReadAt implements Object. Reading needs memory of the kernel's.
func (o *object) ReadAt(p []byte, off int64) (int, error) {
	n, err := o.File.ReadAt(p, off)
	return n, series.Classify(err)
}

// Path is the file that holds the object name, for those who give it a second
// name or read it without the bucket. It exists as long as the object does.
func (d *Directory) Path(name string) (string, error) {
	if err := CheckName(name); err != nil {
		return "", fmt.Errorf("locate object: %w", err)
	}
	return d.path(name), nil
}

// writeBuffer joins small writes; larger ones go straight to the file.
const writeBuffer = 64 << 10

// syncBytes is how much is written between two syncs. If a large object were only
// synced when it is whole, the kernel would write all of it at once, and the
// syncs of the write-ahead log beside it would wait.
const syncBytes = 4 << 20

// writer writes a file under a temporary name and renames it.
type writer struct {
	ctx   context.Context
	files fsys.FS
	temp  string // Path.
	name  string
	path  string                  // What the file is renamed to.
	place func(name string) error // Makes the directory of path.

	file     fsys.File // nil when the writer is done.
	buf      *bufio.Writer
	unsynced int   // Bytes.
	err      error // Of a sync; nothing is known about the bytes then.
}

var errDone = errors.New("object was already committed or aborted")

// Write implements Writer.
func (w *writer) Write(p []byte) (int, error) {
	if w.file == nil {
		return 0, fmt.Errorf("write object %s: %w", w.name, errDone)
	}
	n, err := w.buf.Write(p) // Keeps the first error.
	if w.unsynced += n; err == nil && w.unsynced >= syncBytes {
		err = w.sync()
	}
	if err != nil {
		return n, fmt.Errorf("write object %s: %w", w.name, err)
	}
	return n, nil
}

// sync makes what was written durable. A failed one is not tried again.
func (w *writer) sync() error {
	if w.err == nil {
		if w.err = w.buf.Flush(); w.err == nil {
			w.err = w.file.Datasync()
		}
		w.unsynced = 0
	}
	return w.err
}

// Commit implements Writer. The order is what makes it durable: bytes, then the
// directories, then the name.
func (w *writer) Commit() error {
	if w.file == nil {
		return fmt.Errorf("commit object %s: %w", w.name, errDone)
	}
	if err := w.finish(); err != nil {
		return fmt.Errorf("commit object %s: %w", w.name, errors.Join(err, w.discard()))
	}
	err := w.files.Rename(w.temp, w.path)
	if errors.Is(err, fs.ErrExist) {
		err = ErrExists
	}
	if err != nil {
		return fmt.Errorf("commit object %s: %w", w.name, errors.Join(err, w.discard()))
	}
	if err := w.files.SyncDir(filepath.Dir(w.path)); err != nil {
		return fmt.Errorf("commit object %s: sync directory: %w", w.name, err)
	}
	return nil
}

// finish makes everything but the name durable, and closes the file.
func (w *writer) finish() error {
	err := w.ctx.Err()
	if err == nil {
		err = w.sync()
	}
	err = errors.Join(err, w.file.Close())
	w.file, w.buf = nil, nil
	if err != nil {
		return err
	}
	return w.place(w.name)
}

// Abort implements Writer.
func (w *writer) Abort() error {
	if w.file == nil {
		return nil
	}
	err := w.file.Close()
	w.file, w.buf = nil, nil
	if err := errors.Join(err, w.discard()); err != nil {
		return fmt.Errorf("abort object %s: %w", w.name, err)
	}
	return nil
}

// discard removes the temporary file. It needs no sync: Dir removes it too.
func (w *writer) discard() error { return w.files.Remove(w.temp) }
