package node

import (
	"runtime"
	"testing"

	"herringbone/adapter/config"
)

// machineDefaults are the settings that a node chooses on a machine.
type machineDefaults struct {
	queries, rules, sqlWorkers, jobs, flushWorkers int

	goLimit, sqlPerQuery int64
	budgets              map[string]int64 // In bytes. All but "sql" count towards goLimit.
}

func (d machineDefaults) total() (bytes int64) {
	for _, b := range d.budgets {
		bytes += b
	}
	return bytes
}

// defaultsOn leaves GOMAXPROCS set to cores.
func defaultsOn(t *testing.T, c config.Config, cores int, memory int64) machineDefaults {
	runtime.GOMAXPROCS(cores)
	all := LimitOf(memory)
	limit := all - sqlMemory(c, all)
	store, query, workers := c.StorageOptions("", limit), c.DefaultQueryMemory(limit), sqlWorkers(c, all, "", false)
	compaction, err := c.CompactorOptions(limit)
	if err != nil {
		t.Fatal(err)
	}
	const relabellingShare = 0.03
	return machineDefaults{
		queries: c.Query.Slots(query), rules: c.Rules.Slots(query), sqlWorkers: workers.Children, jobs: compaction.Concurrency,
		flushWorkers: store.FlushWorkers, goLimit: limit, sqlPerQuery: workers.MemoryBytes,
		budgets: map[string]int64{
			"storage": store.MemoryBytes, "queries": query, "compaction": compaction.MemoryBytes, "sql": all - limit,
			"indexes": store.IndexCacheBytes, "pages": store.PageCacheBytes, "writes": c.RemoteWrite.Options(limit).MaxInFlightBytes,
			"other caches": int64((resultsShare + relabellingShare) * float64(limit)),
		},
	}
}

func TestDefaultsFitEveryMachine(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	setOrUnset(t, "GOMEMLIMIT", "")
	withoutQueries, largeSQL := config.Default(), config.Default()
	withoutQueries.Roles, largeSQL.SQL.MaxMemory = []config.Role{config.Ingest, config.Compact}, 4<<30
	for name, c := range map[string]config.Config{"defaults": config.Default(), "without queries": withoutQueries, "large SQL": largeSQL} {
		for _, mib := range []int64{256, 512, 1 << 10, 2 << 10, 4 << 10, 8 << 10, 11 << 10, 16 << 10, 24 << 10, 64 << 10, 256 << 10, 512 << 10} {
			least := defaultsOn(t, c, 1, mib<<20)
			for _, cores := range []int{1, 2, 4, 8, 16, 32, 64, 128, 384} {
				d := defaultsOn(t, c, cores, mib<<20)
				fail := func(what string) { t.Errorf("%s on %d cores and %d MiB: %s: %+v", name, cores, mib, what, d) }
				for use, bytes := range d.budgets {
					if bytes > d.goLimit {
						fail("the budget for " + use + " exceeds the limit")
					}
				}
				// The budgets of a small node overlap, because they have minimums and are rarely all full.
				if d.total() > max(LimitOf(mib<<20), least.total()) {
					fail("the cores raise the sum of all budgets above the limit")
				}
				if d.sqlPerQuery < least.sqlPerQuery {
					fail("each SQL query has less memory than on one core")
				}
				isSmall := cores <= 4 || mib <= 8<<10
				if isSmall && (d.queries != 20 || d.rules != 16 || d.sqlWorkers > 2 || d.jobs != 1 || d.flushWorkers != 1) {
					fail("a small machine has more concurrency")
				}
			}
		}
	}
}

func TestConcurrencyGrowsWithTheMachine(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	setOrUnset(t, "GOMEMLIMIT", "")
	c := config.Default()
	if d := defaultsOn(t, c, 64, 256<<30); d.queries != 128 || d.rules != 64 || d.sqlWorkers != 8 || d.jobs != 16 || d.flushWorkers < 3 {
		t.Errorf("on 64 cores and 256 GiB: %+v", d)
	}
	setOrUnset(t, "GOMEMLIMIT", "230GiB")
	if d := defaultsOn(t, c, 64, 256<<30); d.sqlWorkers != 2 {
		t.Errorf("%d SQL workers use memory in addition to GOMEMLIMIT", d.sqlWorkers)
	}
	c.Query.MaxConcurrency, c.Rules.MaxConcurrency, c.SQL.MaxConcurrency = 3, 2, 1
	if d := defaultsOn(t, c, 64, 256<<30); d.queries != 3 || d.rules != 2 || d.sqlWorkers != 1 {
		t.Errorf("the settings are not used: %+v", d)
	}
}

func TestMemoryIsTheLimitOfUsualMachines(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	setOrUnset(t, "GOMEMLIMIT", "")
	c := config.Default()
	for cores := 4; cores <= 64; cores++ {
		for gibPerCore := 1; gibPerCore <= 3; gibPerCore++ {
			got, err := c.Capacity(defaultsOn(t, c, cores, int64(cores*gibPerCore)<<30).goLimit)
			if err != nil || got.LimitedBy != "memory" {
				t.Errorf("%d cores with %d GiB each: got %+v and the error %v", cores, gibPerCore, got, err)
			}
		}
	}
}

// The first cases are the table in docs/operating/capacity-planning.md.
func TestCapacityIsTheLowestLimit(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	setOrUnset(t, "GOMEMLIMIT", "")
	for _, tt := range []struct {
		cores, gib int
		roles      []config.Role
		millions   int64
		limitedBy  string
	}{
		{cores: 2, gib: 64, millions: 8, limitedBy: "CPU"},
		{cores: 4, gib: 64, millions: 10, limitedBy: "compaction"},
		{cores: 16, gib: 64, millions: 15, limitedBy: "memory"},
		{cores: 16, gib: 128, millions: 30, limitedBy: "memory"},
		{cores: 64, gib: 256, millions: 52, limitedBy: "flushing"},
		{cores: 4, gib: 64, roles: []config.Role{config.Ingest, config.Query}, millions: 16, limitedBy: "CPU"},
		{cores: 4, gib: 4, roles: []config.Role{config.Compact}, millions: 10, limitedBy: "compaction"},
	} {
		c := config.Default()
		if tt.roles != nil {
			c.Roles = tt.roles
		}
		got, err := c.Capacity(defaultsOn(t, c, tt.cores, int64(tt.gib)<<30).goLimit)
		if err != nil || got.Series/1e6 != tt.millions || got.LimitedBy != tt.limitedBy {
			t.Errorf("%+v: got %+v and the error %v", tt, got, err)
		}
	}
}

func TestRaisedBudgetsLeaveNoMemoryForMoreWorkers(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	setOrUnset(t, "GOMEMLIMIT", "")
	const gib = 1 << 30
	for name, tt := range map[string]struct {
		machine        int64
		storage, query config.Size
		grows          bool
	}{
		"ten million series in 24 GiB":  {machine: 24 * gib, storage: 15 * gib},
		"more for storage":              {machine: 64 * gib, storage: 40 * gib},
		"more for queries":              {machine: 64 * gib, query: 40 * gib},
		"a little more for storage":     {machine: 64 * gib, storage: 24 * gib, grows: true},
		"less for storage":              {machine: 64 * gib, storage: 10 * gib, grows: true},
		"moved from queries to storage": {machine: 64 * gib, storage: 30 * gib, query: 8 * gib, grows: true},
	} {
		c := config.Default()
		c.Storage.Memory, c.Query.Memory = tt.storage, tt.query
		small, large := defaultsOn(t, c, 2, tt.machine), defaultsOn(t, c, 32, tt.machine)
		for _, grows := range []bool{large.jobs > small.jobs, large.flushWorkers > small.flushWorkers, large.goLimit < small.goLimit} {
			if grows != tt.grows {
				t.Errorf("%s: 2 cores give %+v, and 32 give %+v", name, small, large)
			}
		}
	}
}
