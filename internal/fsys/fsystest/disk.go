package fsystest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"herringbone/internal/integrationtest"
	"herringbone/internal/packagetest"
)

// SmallDisk calls test with the directory of a file system of its own, in memory,
// that has so many bytes. It must be the first thing that t does: who may not mount
// one does all of t again in a process that may.
func SmallDisk(t *testing.T, bytes int, test func(dir string)) {
	t.Helper()
	integrationtest.Needs(t, "permission to mount a file system")
	if os.Geteuid() != 0 || os.Getenv(namespaceVariable) != "" {
		if !packagetest.InChild(t, inOwnNamespace) {
			return
		}
	}
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%d", bytes)); err != nil {
		t.Fatalf("mount a small file system: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	test(dir)
}

const namespaceVariable = "HERRINGBONE_USER_NAMESPACE"

// inOwnNamespace makes a process root in namespaces of its own.
func inOwnNamespace(cmd *exec.Cmd) {
	cmd.Env = append(cmd.Env, namespaceVariable+"=1")
	cmd.SysProcAttr.Cloneflags = syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS
	cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
	cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
}

// Fill takes all space that is left in dir, and returns what gives it back.
func Fill(t testing.TB, dir string) (free func()) {
	t.Helper()
	name := filepath.Join(dir, "filling")
	f, err := os.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	writeUntilFull(f)
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	return func() {
		if err := os.Remove(name); err != nil {
			t.Error(err)
		}
	}
}

// KeepFull is like Fill, but also fills any space that is freed later, for example when a WAL segment is deleted.
func KeepFull(t testing.TB, dir string) (free func()) {
	t.Helper()
	freeFirst := Fill(t, dir)
	f, err := os.CreateTemp(dir, "filling")
	if err != nil {
		t.Fatal(err)
	}
	stop := make(chan struct{})
	var filler sync.WaitGroup
	filler.Go(func() {
		for {
			select {
			case <-stop:
				return
			case <-time.After(10 * time.Millisecond):
				writeUntilFull(f)
			}
		}
	})
	free = sync.OnceFunc(func() {
		close(stop)
		filler.Wait()
		if err := errors.Join(f.Close(), os.Remove(f.Name())); err != nil {
			t.Error(err)
		}
		freeFirst()
	})
	t.Cleanup(free)
	return free
}

func writeUntilFull(f *os.File) {
	for size := len(zeros); size > 0; {
		if _, err := f.Write(zeros[:size]); err != nil {
			size /= 2
		}
	}
}

var zeros [1 << 20]byte
