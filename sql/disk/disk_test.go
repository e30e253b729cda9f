package disk

import (
	"errors"
	"io"
	"testing"

	"herringbone/storage/bucket/cache"
)

var large = diskUse{}

func TestClaimsNeverReachTheHeadroom(t *testing.T) {
	const total, room = 1 << 40, 100 << 20
	d := &Disk{measure: func() (int64, int64, error) { return maxHeadroom + room, total, nil }}
	var claimed int64
	for _, c := range []struct{ limit, want int64 }{{3 << 20, 3 << 20}, {2 << 30, 16 << 20}, {0, 0}} {
		got, err := d.claimSpill(c.limit)
		if err != nil || got != c.want {
			t.Fatalf("a worker with a limit of %d may spill %d bytes, want %d: %v", c.limit, got, c.want, err)
		}
		claimed += got
	}
	if err := d.claim(room-claimed, large); err != nil {
		t.Fatal(err)
	}
	if got, err := d.claimSpill(2 << 30); got != 0 || err != nil {
		t.Errorf("a worker may spill %d bytes without any room: %v", got, err)
	}
	if err := d.claim(1, large); !errors.Is(err, ErrNoSpace) {
		t.Errorf("claimed the headroom: %v", err)
	}
	d.release(1)
	if err := d.claim(1, large); err != nil {
		t.Error(err)
	}
}

func TestDiskWithoutTheWALHasNoHeadroom(t *testing.T) {
	dir := t.TempDir()
	for wal, want := range map[string]error{dir: ErrNoSpace, "": ErrNoSpace, "/proc": nil} {
		d := &Disk{measure: func() (int64, int64, error) { return 1 << 30, 20 << 30, nil }, dedicated: onDifferentDevices(dir, wal)}
		if err := d.claim(1<<20, large); !errors.Is(err, want) {
			t.Errorf("with the WAL in %q, got %v, want %v", wal, err, want)
		}
		if err := d.claim(1<<20, diskUse{unlimited: true}); !errors.Is(err, ErrNoSpace) {
			t.Errorf("with the WAL in %q, an unlimited writer leaves no space for flushes: %v", wal, err)
		}
	}
}

func TestOnlySmallFilesUseTheHeadroom(t *testing.T) {
	d := &Disk{measure: func() (int64, int64, error) { return maxHeadroom / 2, 1 << 40, nil }}
	w, p := &claimingWriter{disk: d, file: io.Discard}, make([]byte, smallBytes/16)
	for i := range 17 {
		if _, err := w.Write(p); errors.Is(err, ErrNoSpace) != (i == 16) {
			t.Errorf("write %d: %v", i, err)
		}
	}
}

// fixedUsage is a cache whose downloads never arrive.
type fixedUsage struct {
	Cache
	usage cache.Usage
}

func (c fixedUsage) Usage() cache.Usage { return c.usage }

func TestPendingDownloadsAreClaimed(t *testing.T) {
	for _, dedicated := range []bool{false, true} {
		d := &Disk{
			measure: func() (int64, int64, error) { return maxHeadroom + 100, 1 << 40, nil },
			cache:   fixedUsage{usage: cache.Usage{Pending: 60, Overflows: true}}, dedicated: dedicated,
		}
		if tooMuch, rest := d.claim(41, large), d.claim(40, large); !errors.Is(tooMuch, ErrNoSpace) || rest != nil {
			t.Errorf("dedicated disk %t: got %v and %v", dedicated, tooMuch, rest)
		}
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func TestLargeWriteLeavesRoomForAnother(t *testing.T) {
	const size = 1 << 20
	free := int64(maxHeadroom + 2*size + maxPiece)
	d := &Disk{measure: func() (int64, int64, error) { return free, 1 << 40, nil }}
	file := writerFunc(func(p []byte) (int, error) {
		free -= int64(len(p))
		if err := d.claim(size, large); err != nil { // Another writer, before this one has released its claim.
			return 0, err
		}
		d.release(size)
		return len(p), nil
	})
	if n, err := d.write(file, make([]byte, size), large); n != size || err != nil {
		t.Errorf("wrote %d bytes: %v", n, err)
	}
}
