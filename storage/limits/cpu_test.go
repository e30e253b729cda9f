package limits

import (
	"runtime"
	"testing"
	"time"

	"herringbone/internal/work"
	"herringbone/storage/series"
)

// timedQuery begins one that ends with the test.
func timedQuery(t *testing.T, g *Limiter, tenant series.Tenant) *Query {
	t.Helper()
	ctx, end, err := begin(t.Context(), g, tenant)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(end)
	return QueryOf(ctx)
}

func compute(cpu time.Duration) {
	for end := work.ThreadCPU() + cpu; cpu > 0; {
		cpu = end - work.ThreadCPU()
	}
}

func TestQueryLeavesCoresToOtherTenants(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	for cores, beside := range map[int]int{1: 1, 2: 1, 4: 3, 16: 12} {
		runtime.GOMAXPROCS(cores)
		g := New(Options{Of: func(series.Tenant) *Limits { return &Limits{} }, MeasureCPU: true})
		if got := timedQuery(t, g, "a").Cores(); got != cores {
			t.Errorf("a tenant alone has %d of %d cores", got, cores)
		}
		if got := timedQuery(t, g, "b").Cores(); got != beside {
			t.Errorf("one of two tenants has %d of %d cores, want %d", got, cores, beside)
		}
	}
}

// CPU time is billed: nested work does not count it twice.
func TestWorkCountsCPUOnce(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	g := New(Options{Of: func(series.Tenant) *Limits { return &Limits{} }, MeasureCPU: true})
	timedQuery(t, g, "a")
	q, before := timedQuery(t, g, "b"), work.ThreadCPU()
	q.Work(func() {
		q.Work(func() { compute(time.Millisecond) })
		compute(time.Millisecond)
	})
	if got, all := time.Duration(q.cpu.Load()), work.ThreadCPU()-before; got < 2*time.Millisecond || got > all {
		t.Errorf("%v are counted; the thread took %v", got, all)
	}
}
