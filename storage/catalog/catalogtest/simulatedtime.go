package catalogtest

import (
	"reflect"
	"syscall"
	"time"
	"unsafe"

	"modernc.org/libc"
	"modernc.org/sqlite"
	sqlite3 "modernc.org/sqlite/lib"
)

// This file makes a connection in a synctest bubble wait for SQLite's lock in real time. The driver would wait on the bubble's
// clock, which stands still if another goroutine waits for a mutex meanwhile, so nodes that share a file would hang.
// The driver has no option for this. Importing the package is enough.

func init() {
	sqlite.RegisterConnectionHook(func(conn sqlite.ExecQuerierContext, _ string) error {
		if !timeIsSimulated() {
			return nil
		}
		tls := libc.NewTLS()
		defer tls.Close()
		database := uintptr(reflect.ValueOf(conn).Elem().FieldByName("db").Uint())
		handler := retryInRealTime // SQLite was translated from C, and takes a func value as a pointer.
		sqlite3.Xsqlite3_busy_handler(tls, database, *(*uintptr)(unsafe.Pointer(&handler)), 0)
		return nil
	})
}

// timeIsSimulated reports whether the caller is in a bubble, where times have no monotonic reading.
func timeIsSimulated() bool {
	now := time.Now()
	return now == now.Round(0) // Equal would ignore that reading.
}

// retryInRealTime is a busy handler of SQLite. It returns 0 to give up, after about ten seconds.
func retryInRealTime(_ *libc.TLS, _ uintptr, attempts int32) int32 {
	if attempts >= 10_000 {
		return 0
	}
	pause := syscall.NsecToTimespec(int64(time.Millisecond))
	_ = syscall.Nanosleep(&pause, nil) // A signal only shortens it.
	return 1
}
