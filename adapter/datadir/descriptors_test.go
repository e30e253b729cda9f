package datadir

import (
	"testing"
)

func TestDescriptorsAreSharedOut(t *testing.T) {
	for _, limit := range []int{128, 256, 1024, 4096, 1 << 17} {
		for _, wanted := range []int{0, 16, 100, 1 << 20} {
			d := divide(limit, wanted)
			if d.Reads < 4 || d.Background < 4 || d.Connections < 16 {
				t.Errorf("of %d with max_open_files %d: %+v", limit, wanted, d)
			}
			if left := limit - d.Reads - d.Background - d.Connections; left < limit/4 {
				t.Errorf("of %d with max_open_files %d only %d are left: %+v", limit, wanted, left, d)
			}
			if wanted > 0 && d.Reads+d.Background > wanted {
				t.Errorf("of %d with max_open_files %d: %+v", limit, wanted, d)
			}
		}
	}
	if got, want := divide(1024, 0), (Descriptors{limit: 1024, Reads: 384, Background: 128, Connections: 256}); got != want {
		t.Errorf("of 1024: %+v, want %+v", got, want)
	}
}
