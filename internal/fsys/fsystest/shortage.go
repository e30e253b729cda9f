package fsystest

import (
	"slices"
	"sync/atomic"
	"syscall"
)

// Shortage is a resource that is used up, and the kinds of operations that need it.
type Shortage struct {
	Err   error
	Kinds []Kind
}

// Shortages are of descriptors, of the process and of the system, of memory, of disk
// space, and of what a later call may get.
var Shortages = []Shortage{
	{syscall.EMFILE, []Kind{Create, Open, ReadDir, SyncDir}},
	{syscall.ENFILE, []Kind{Create, Open, ReadDir, SyncDir}},
	{syscall.ENOMEM, []Kind{Create, Open, Read, Write, Mkdir, SyncDir}},
	{syscall.ENOSPC, []Kind{Create, Write, Datasync, Mkdir, Rename, SyncDir}},
	{syscall.EAGAIN, []Kind{Create, Open, Read, Write}},
}

// From returns a hook that lets these operations fail from the n-th on, counted from
// 1, and their number so far.
func (s Shortage) From(n int64) (Hook, *atomic.Int64) {
	var seen atomic.Int64
	return func(op Op) error {
		if slices.Contains(s.Kinds, op.Kind) && seen.Add(1) >= n {
			return s.Err
		}
		return nil
	}, &seen
}
