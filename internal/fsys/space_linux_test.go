package fsys

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestSpaceUnit(t *testing.T) {
	t.Parallel()
	for name, disk := range map[string]unix.Statfs_t{
		"ext4":             {Bsize: 4096, Frsize: 4096},
		"virtiofs":         {Bsize: 1 << 20, Frsize: 4096},
		"no fragment size": {Bsize: 4096},
	} {
		disk.Blocks, disk.Bfree, disk.Bavail = 100, 30, 25
		if free, total := spaceOf(disk); free != 25*4096 || total != 100*4096 {
			t.Errorf("%s: %d of %d bytes are free", name, free, total)
		}
	}
}
