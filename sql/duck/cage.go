package duck

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/landlock-lsm/go-landlock/landlock"
	ll "github.com/landlock-lsm/go-landlock/landlock/syscall"
	"golang.org/x/sys/unix"

	"herringbone/storage/series"
)

// maxOpenFiles bounds a child's descriptors: a query over a year opens thousands
// of files.
const maxOpenFiles = 16 << 10

// Supported says whether this kernel can hold children in a cage: nil, or an error
// that wraps series.ErrNotReady.
func Supported() error {
	if landlockABI() >= 1 {
		return nil
	}
	return series.Errorf(series.ErrNotReady, "Landlock is not supported or not enabled in this kernel")
}

// landlockABI returns the kernel's, 0 if it has none.
func landlockABI() int {
	abi, err := ll.LandlockGetABIVersion()
	if err != nil {
		return 0
	}
	return abi
}

// build puts the calling process into its cage. There is no way out of it.
func build(h Hello) (Cage, error) {
	built := Cage{Landlock: landlockABI()}
	if err := limit(h); err != nil {
		return built, fmt.Errorf("resource limits: %w", err)
	}
	if built.Landlock == 0 && !h.AllowNoLandlock {
		return built, Supported()
	}
	if built.Landlock > 0 {
		if err := restrictFiles(h.Duck.FilesDir, h.Duck.TempDir); err != nil {
			return built, fmt.Errorf("apply Landlock rules: %w", err)
		}
		if err := checkFiles(h.Dir); err != nil {
			return built, fmt.Errorf("apply Landlock rules: %w", err)
		}
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return built, fmt.Errorf("set no_new_privs: %w", err)
	}
	if err := restrictCalls(); err != nil {
		return built, fmt.Errorf("seccomp: %w", err)
	}
	built.Seccomp = true
	return built, checkCalls()
}

// restrictFiles leaves the process its two directories, and no network.
func restrictFiles(files, tmp string) error {
	const (
		read  = ll.AccessFSReadFile | ll.AccessFSReadDir
		write = ll.AccessFSWriteFile | ll.AccessFSTruncate | ll.AccessFSMakeReg | ll.AccessFSRemoveFile |
			ll.AccessFSMakeDir | ll.AccessFSRemoveDir
	)
	// The newest rules, less what this kernel does not know; that it knows the
	// first ones has been checked.
	return landlock.V11.BestEffort().Restrict(
		landlock.PathAccess(read, files),
		landlock.PathAccess(read|write, tmp),
		landlock.PathAccess(ll.AccessFSReadFile, controlGroupFiles()...).IgnoreIfMissing(),
	)
}

// checkFiles tries what must be forbidden now.
func checkFiles(dir string) error {
	for _, path := range []string{"/", dir, "/proc/self", "/dev/null"} {
		if f, err := os.Open(path); err == nil {
			return fmt.Errorf("%s can still be opened: %w", path, f.Close())
		}
	}
	name := filepath.Join(dir, "probe")
	if f, err := os.Create(name); err == nil {
		return fmt.Errorf("%s can still be written: %w", name, f.Close())
	}
	return nil
}

func limit(h Hello) error {
	limits := map[int]int64{
		unix.RLIMIT_CORE:   0, // A core would hold a tenant's rows.
		unix.RLIMIT_FSIZE:  h.FileBytes,
		unix.RLIMIT_DATA:   h.DataBytes,
		unix.RLIMIT_NOFILE: maxOpenFiles,
	}
	for which, value := range limits {
		var now unix.Rlimit
		if err := unix.Getrlimit(which, &now); err != nil {
			return err
		}
		now.Max = min(now.Max, uint64(value))
		now.Cur = now.Max
		if err := unix.Setrlimit(which, &now); err != nil {
			return err
		}
		var got unix.Rlimit
		if err := unix.Getrlimit(which, &got); err != nil || got != now {
			return fmt.Errorf("resource limit %d is %v, expected %v: %w", which, got, now, err)
		}
	}
	return nil
}

// closeInherited closes descriptors that the node itself was given by whoever
// started it and knows nothing of. What the runtime has opened stays.
func closeInherited() error {
	const fds = "/proc/self/fd"
	entries, err := os.ReadDir(fds)
	if err != nil {
		return err
	}
	for _, e := range entries {
		fd, err := strconv.Atoi(e.Name())
		if err != nil || fd <= socketFD {
			continue
		}
		target, err := os.Readlink(filepath.Join(fds, e.Name()))
		if err != nil || strings.HasPrefix(target, "anon_inode:") || strings.HasPrefix(target, "/proc/") || strings.HasPrefix(target, "/sys/") {
			continue
		}
		if err := unix.Close(fd); err != nil {
			return err
		}
	}
	return nil
}

// limitCPU allows the process that many seconds more than it has used; 0 means
// no limit. It bounds a child that neither obeys nor is killed.
func limitCPU(seconds int64) error {
	if seconds == 0 {
		return nil
	}
	var used unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &used); err != nil {
		return err
	}
	limit := unix.Rlimit{Cur: uint64(used.Utime.Sec + used.Stime.Sec + 1 + seconds), Max: math.MaxUint64}
	var now unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_CPU, &now); err != nil {
		return err
	}
	limit.Max = now.Max
	limit.Cur = min(limit.Cur, limit.Max)
	return unix.Setrlimit(unix.RLIMIT_CPU, &limit)
}

// socketFD is the child's end of the socket.
const socketFD = 3
