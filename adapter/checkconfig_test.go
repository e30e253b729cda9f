package main

import (
	"runtime"
	"runtime/debug"
	"strings"
	"testing"

	"herringbone/adapter/config"
)

func TestCheckConfigNamesTheLimitAndItsRemedy(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	t.Setenv("GOMEMLIMIT", "")
	const gib = 1 << 30
	compacts := []config.Role{config.Compact}
	for _, tt := range []struct {
		cores           int
		memory, storage config.Size
		roles           []config.Role
		want            string
	}{
		{cores: 32, memory: 24 * gib, storage: 15 * gib, want: "about 10.00 million active series"},
		{cores: 32, memory: 8 * gib, want: "memory: for more, add memory, or move some from query.memory to storage.memory.\nWAL: "},
		{cores: 32, memory: 4 * gib, roles: compacts, want: "compaction: for more, raise compaction.concurrency and compaction.memory.\n"},
		{cores: 1, memory: 4 * gib, roles: compacts, want: "compaction: for more, add cores, and raise"},
		{cores: 64, memory: 512 * gib, want: "flushing: for more, add a shard."},
		{cores: 64, memory: 128 * gib, storage: 100 * gib, roles: []config.Role{config.Ingest}, want: "flushing: for more, add memory, lower query.memory"},
		{cores: 4, memory: 4 * gib, roles: []config.Role{config.Query}},
	} {
		runtime.GOMAXPROCS(tt.cores)
		c := config.Default()
		c.Runtime.MemoryLimit, c.Storage.Memory = tt.memory, tt.storage
		if tt.roles != nil {
			c.Roles = tt.roles
		}
		var out strings.Builder
		err := printCapacity(c, &out)
		if got := out.String(); err != nil || !strings.Contains(got, tt.want) || tt.want == "" && got != "" {
			t.Errorf("%+v: got %q and the error %v", tt, got, err)
		}
	}
}
