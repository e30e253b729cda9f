package reserve

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"herringbone/internal/fsys/fsystest"
	"herringbone/storage/series"
)

func TestReserveIsLentAndTakenBack(t *testing.T) {
	fsystest.SmallDisk(t, 4<<20, func(dir string) {
		const size, entry = 256 << 10, 64 << 10
		path := filepath.Join(dir, "reserve")
		f := Open(path, size, slog.New(slog.DiscardHandler))
		if err := f.Restore(); err != nil {
			t.Fatal(err)
		}
		free := fsystest.Fill(t, dir)
		write := func(name string) error { return os.WriteFile(filepath.Join(dir, name), make([]byte, entry), 0o600) }
		for i, name := range []string{"a", "b", "c", "d"} {
			if err := f.Lend(func() error { return write(name) }); err != nil {
				t.Fatalf("write %d: %v", i, err)
			}
			if err := write("other program"); !series.DiskFull(err) {
				t.Fatalf("after write %d, space was left free: %v", i, err)
			}
			if err := f.Restore(); !series.DiskFull(err) || !errors.Is(err, series.ErrOverload) {
				t.Fatalf("after write %d, Restore returned %v", i, err)
			}
		}
		if err := f.Lend(func() error { return write("e") }); !series.DiskFull(err) {
			t.Errorf("a write beyond the reserve returned %v", err)
		}
		free()
		if err := f.Restore(); err != nil {
			t.Fatal(err)
		}
		if info, err := os.Stat(path); err != nil || info.Size() != size {
			t.Errorf("the restored file is %+v: %v", info, err)
		}
	})
}

func TestFlushLeavesRoomForItsCommit(t *testing.T) {
	fsystest.SmallDisk(t, 4<<20, func(dir string) {
		const size = 256 << 10
		f := Open(filepath.Join(dir, "reserve"), size, slog.New(slog.DiscardHandler))
		if err := f.Restore(); err != nil {
			t.Fatal(err)
		}
		fsystest.Fill(t, dir)
		write := func(name string, bytes int) error {
			path := filepath.Join(dir, name)
			if err := os.WriteFile(path, make([]byte, bytes), 0o600); err != nil {
				return errors.Join(err, os.Remove(path))
			}
			return nil
		}
		if err := f.LendToFlush(func() error { return write("too large", size) }); !series.DiskFull(err) {
			t.Fatalf("a flush of the whole reserve returned %v", err)
		}
		err := f.LendToFlush(func() error {
			if err := write("flushed", size/4*3); err != nil {
				return err
			}
			if err := f.Restore(); !series.DiskFull(err) {
				t.Errorf("a write could use the lent space: %v", err)
			}
			return f.Lend(func() error { return write("commit", size/8) })
		})
		if err != nil {
			t.Fatal(err)
		}
		if err := f.LendToFlush(func() error { return nil }); !series.DiskFull(err) {
			t.Errorf("a flush did not wait for the reserve: %v", err)
		}
	})
}

func TestOnlyLackOfSpaceMakesWritesWait(t *testing.T) {
	f := Open(filepath.Join(t.TempDir(), "missing", "reserve"), 1<<20, slog.New(slog.DiscardHandler))
	if err := f.Restore(); err != nil {
		t.Error(err)
	}
}

func TestAnotherFullDiskDoesNotStopWrites(t *testing.T) {
	f := Open(filepath.Join(t.TempDir(), "reserve"), 1<<20, slog.New(slog.DiscardHandler))
	for name, lend := range map[string]func(func() error) error{"catalog write": f.Lend, "flush": f.LendToFlush} {
		if err := f.Restore(); err != nil {
			t.Fatal(err)
		}
		err := lend(func() error {
			if err := f.Restore(); err != nil {
				t.Errorf("a write during a %s: %v", name, err)
			}
			return syscall.ENOSPC
		})
		if !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("the %s returned %v", name, err)
		}
	}
}

func TestLentSpaceAdmitsNoWrites(t *testing.T) {
	fsystest.SmallDisk(t, 4<<20, func(dir string) {
		f := Open(filepath.Join(dir, "reserve"), 256<<10, slog.New(slog.DiscardHandler))
		duringLoan := func(cause error) error {
			if err := f.Restore(); err != nil {
				t.Fatal(err)
			}
			attempts := 0
			return f.Lend(func() error {
				if attempts++; attempts == 1 {
					return cause
				}
				return f.Restore()
			})
		}
		if err := duringLoan(syscall.EDQUOT); !series.DiskFull(err) {
			t.Errorf("over a quota, a write got %v", err)
		}
		fsystest.Fill(t, dir)
		if err := duringLoan(syscall.ENOSPC); !series.DiskFull(err) {
			t.Errorf("on a full disk, a write got %v", err)
		}
	})
}
