package read

import (
	"runtime"
	"testing"

	"herringbone/storage/block"
	"herringbone/storage/bucket"
	"herringbone/storage/budget"
)

type remoteLimits struct{ bucket.Remote }

func (remoteLimits) Concurrency() int  { return 64 }
func (remoteLimits) CacheBytes() int64 { return 1 << 30 }

// A query's memory does not grow with the cores, so what it does at a time must not either.
func TestConcurrencyOnAnyNumberOfCores(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	memory, err := budget.NewBudget(budget.BudgetOptions{Size: 64 << 20})
	if err != nil {
		t.Fatal(err)
	}
	query := memory.Open()
	defer query.Close()
	ctx := budget.WithReservation(t.Context(), query)
	affordable := int(query.Left() / 2 / block.LookupFetchBytes)
	for _, c := range []struct{ cores, local, remote, grouping int }{
		{cores: 1, local: 1, remote: affordable, grouping: 1},
		{cores: 384, local: affordable, remote: affordable, grouping: 8},
	} {
		runtime.GOMAXPROCS(c.cores)
		if got := new(FileCache).concurrency(ctx); got != c.local {
			t.Errorf("%d cores search %d local files at a time, want %d", c.cores, got, c.local)
		}
		if got := (&FileCache{remote: remoteLimits{}}).concurrency(ctx); got != c.remote {
			t.Errorf("%d cores search %d objects at a time, want %d", c.cores, got, c.remote)
		}
		if got := groupingCores(); got != c.grouping {
			t.Errorf("%d of %d cores group hits, want %d", got, c.cores, c.grouping)
		}
	}
}
