package worker_test

import (
	"runtime"
	"testing"
)

func TestThreadsFollowCoresAndMemory(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	for _, c := range []struct {
		name           string
		cores, setting int
		tenantMemory   int64
		want           string
	}{
		{name: "one core", cores: 1, want: "1"},
		{name: "few cores", cores: 4, want: "4"},
		{name: "many cores", cores: 384, want: "16"},
		{name: "many cores and a tenant's limit", cores: 384, tenantMemory: 64 << 20, want: "2"},
		{name: "less memory than one thread's share", cores: 384, tenantMemory: 16 << 20, want: "1"},
		{name: "a setting whose stacks exceed the memory", cores: 1, setting: 384, tenantMemory: 64 << 20, want: "384"},
	} {
		t.Run(c.name, func(t *testing.T) {
			runtime.GOMAXPROCS(c.cores)
			o := options(t)
			o.Threads = c.setting
			s := take(t, newPool(t, o), acme)
			defer s.Close()
			if err := s.Bound(c.tenantMemory, o.TempBytes); err != nil {
				t.Fatal(err)
			}
			if got, err := rows(t.Context(), s, "SELECT current_setting('threads')"); err != nil || got[0] != c.want {
				t.Errorf("got %v threads, %v, want %s", got, err, c.want)
			}
		})
	}
}
