package limits

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"herringbone/storage/series"
	"herringbone/storage/work"
)

// The queries of a tenant have all processors as long as it is alone; of several none gets all for long.
func TestQueriesShareProcessors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := New(Options{Of: func(series.Tenant) *Limits { return &Limits{} }, MeasureCPU: true})
		takes := func(tenant series.Tenant, cpu time.Duration) time.Duration {
			ctx, end, err := begin(t.Context(), g, tenant)
			if err != nil {
				t.Fatal(err)
			}
			defer end()
			began := time.Now()
			for range cpu / time.Millisecond {
				time.Sleep(QueryOf(ctx).worked(time.Millisecond, time.Now()))
			}
			return time.Since(began)
		}
		second := time.Duration(float64(time.Second) / processors())
		if d := takes("a", time.Second); d != 0 {
			t.Errorf("a tenant alone pauses for %v", d)
		}
		if d := takes("b", 20*time.Millisecond); d != 0 {
			t.Errorf("a short query pauses for %v", d)
		}
		if d := takes("a", time.Second); d < second-2*free || d > second {
			t.Errorf("a second of CPU takes a tenant beside another one %v, want %v", d, second)
		}
		time.Sleep(2 * together)
		if d := takes("a", time.Second); d != 0 {
			t.Errorf("alone again it pauses for %v", d)
		}
	})
}

// timedQuery begins one that ends with the test.
func timedQuery(t *testing.T, g *Gate, tenant series.Tenant) *Query {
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

// Only the threads of a busy tenant beside others are scheduled as batch work, and only until its query ends.
func TestBusyTenantLetsOthersGoFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		scheduling := func() unix.SchedAttr {
			a, err := unix.SchedGetAttr(0, 0)
			if err != nil {
				t.Fatal(err)
			}
			return *a
		}
		normal := scheduling()
		g := New(Options{Of: func(series.Tenant) *Limits { return &Limits{} }, MeasureCPU: true})
		f := func(what string, tenant series.Tenant, cpu time.Duration, batch bool) {
			t.Helper()
			q := timedQuery(t, g, tenant)
			q.Work(func() {
				compute(cpu)
				q.Yield()
				q.Yield()
				if got := scheduling() != normal; got != (batch && normal.Policy == unix.SCHED_NORMAL) {
					t.Errorf("%s: scheduled as batch work: %v", what, got)
				}
			})
			q.Yield()
			if got := scheduling(); got != normal {
				t.Errorf("%s: afterwards the thread has %+v, before it had %+v", what, got, normal)
			}
		}
		f("a tenant alone", "a", 2*busyAfter, false)
		f("a short query", "b", 0, false)
		f("a long query", "a", 2*busyAfter, true)
		f("the next query of that tenant", "a", 0, true)
		f("one of another tenant", "b", 0, false)
		time.Sleep(time.Second)
		f("after a rest", "a", 0, false)
	})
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

// CPU time is billed: neither nested work nor a yield counts it twice.
func TestWorkCountsCPUOnce(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	g := New(Options{Of: func(series.Tenant) *Limits { return &Limits{} }, MeasureCPU: true})
	timedQuery(t, g, "a")
	q, before := timedQuery(t, g, "b"), work.ThreadCPU()
	q.Work(func() {
		q.Work(func() { compute(time.Millisecond) })
		q.Yield()
		compute(time.Millisecond)
	})
	if got, all := time.Duration(q.cpu.Load()), work.ThreadCPU()-before; got < 2*time.Millisecond || got > all {
		t.Errorf("%v are counted; the thread took %v", got, all)
	}
}
