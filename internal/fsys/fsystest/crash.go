package fsystest

import (
	"io/fs"
	"path"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
)

// Crash is an fsys.FS in memory. It starts with an empty root directory;
// relative names are under the root.
//
// Concurrency: every method may be called from any goroutine.
type Crash struct {
	hook atomic.Pointer[Hook]
	open atomic.Int64

	mu   sync.Mutex // Guards root and every node under it.
	root *node
}

// NewCrash returns an empty file system.
func NewCrash() *Crash { return &Crash{root: newDir()} }

// SetHook sets the hook that sees every later operation; nil removes it.
func (c *Crash) SetHook(h Hook) {
	if h == nil {
		c.hook.Store(nil)
		return
	}
	c.hook.Store(&h)
}

func (c *Crash) before(op Op) error {
	if h := c.hook.Load(); h != nil {
		return (*h)(op)
	}
	return nil
}

// OpenFiles is how many files are open.
func (c *Crash) OpenFiles() int { return int(c.open.Load()) }

func clean(name string) string { return path.Clean("/" + filepath.ToSlash(name)) }

// begin is what every operation starts with: the hook, then the lock. Unless
// it returns an error, c.mu is held.
func (c *Crash) begin(op Op) error {
	if err := c.before(op); err != nil {
		return pathError(op.Kind, op.Name, err)
	}
	c.mu.Lock()
	return nil
}

func pathError(kind Kind, name string, err error) error {
	return &fs.PathError{Op: string(kind), Path: name, Err: err}
}

// find returns the node of a clean name.
func (c *Crash) find(name string) (*node, error) {
	if name == "/" {
		return c.root, nil
	}
	parent, err := c.find(path.Dir(name))
	if err != nil {
		return nil, err
	}
	if !parent.dir {
		return nil, syscall.ENOTDIR
	}
	if n, ok := parent.names[path.Base(name)]; ok {
		return n, nil
	}
	return nil, fs.ErrNotExist
}

func (c *Crash) findDir(name string) (*node, error) {
	n, err := c.find(name)
	if err == nil && !n.dir {
		return nil, syscall.ENOTDIR
	}
	return n, err
}

func (c *Crash) findFile(name string) (*node, error) {
	n, err := c.find(name)
	if err == nil && n.dir {
		return nil, syscall.EISDIR
	}
	return n, err
}

// free returns the directory in which name may be made.
func (c *Crash) free(name string) (*node, error) {
	parent, err := c.findDir(path.Dir(name))
	if err != nil {
		return nil, err
	}
	if _, taken := parent.names[path.Base(name)]; taken || name == "/" {
		return nil, fs.ErrExist
	}
	return parent, nil
}
