package budget

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"herringbone/internal/work"
	"herringbone/storage/series"
)

const testTimeout = 2 * time.Minute

// job is a query that runs as those of a node do.
type job struct {
	rule    series.Tenant // "" for a reader.
	age     time.Duration
	request int64
	steps   []int64       // It grows by each,
	work    time.Duration // works for so long after each,
	respond time.Duration // and then keeps its memory for so long, unless it is aborted.
	timeout time.Duration // 0 is testTimeout.

	done             chan struct{}
	err              error
	attempts         int
	began, evaluated time.Time
	responded        bool
}

// start runs a job until it waits.
func start(t *testing.T, b *Budget, j job) *job {
	j.done = make(chan struct{})
	go func() {
		defer close(j.done)
		j.run(t, b)
	}()
	synctest.Wait()
	return &j
}

func (j *job) run(t *testing.T, b *Budget) {
	if j.timeout == 0 {
		j.timeout = testTimeout
	}
	j.began = time.Now()
	r := b.Open()
	defer r.Close()
	r.SetPriority(j.rule, Priority{Rule: j.rule != "", Age: j.age})
	r.WaitUntil(j.began.Add(j.timeout))
	j.err = r.HoldRequest(j.request)
	for j.err == nil {
		if j.responded {
			t.Error("a query was restarted after it had responded")
		}
		j.attempts++
		if j.err = j.attempt(t, r.Attempt(t.Context()), r); !r.Yielded() {
			return
		}
		j.err = r.Requeue(t.Context(), nil)
	}
}

func (j *job) attempt(t *testing.T, ctx context.Context, r *Reservation) error {
	for _, n := range j.steps {
		if err := r.Grow(ctx, n); err != nil {
			return err
		}
		checkLanes(t, r.budget)
		if err := work.Sleep(ctx, j.work); err != nil {
			return err
		}
	}
	if !r.Respond() {
		return nil
	}
	j.responded, j.evaluated = true, time.Now()
	if work.Sleep(ctx, j.respond) != nil {
		return context.Cause(ctx)
	}
	return nil
}

func checkLanes(t *testing.T, b *Budget) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, l := range []lane{b.small, b.rules, b.large} {
		if l.used > l.size || l.used < 0 {
			t.Errorf("%d bytes of a lane of %d are reserved", l.used, l.size)
		}
	}
}

func (j *job) took() time.Duration { return j.evaluated.Sub(j.began) }

func succeed(t *testing.T, jobs ...*job) {
	t.Helper()
	for i, j := range jobs {
		if <-j.done; j.err != nil {
			t.Errorf("job %d failed after %d attempts: %v", i, j.attempts, j.err)
		}
	}
}

func inBubble(t *testing.T, f func(*testing.T, *Budget)) {
	synctest.Test(t, func(t *testing.T) {
		b := newBudget(t, 0)
		f(t, b)
		checkIdle(t, b)
	})
}

func TestTheYoungerIsRestarted(t *testing.T) {
	inBubble(t, func(t *testing.T, b *Budget) {
		both := job{steps: []int64{24 * mib, 20 * mib}, work: time.Second}
		old, young := start(t, b, both), start(t, b, both)
		time.Sleep(1500 * time.Millisecond)
		latest := start(t, b, job{steps: []int64{mib}}) // It fits beside the old one.
		succeed(t, old, young, latest)
		if old.attempts != 1 || young.attempts != 2 || old.took() != 2*time.Second || young.took() != 4*time.Second {
			t.Errorf("%d attempts in %v, and %d in %v", old.attempts, old.took(), young.attempts, young.took())
		}
		if latest.evaluated.Before(old.evaluated) {
			t.Error("a large query started while an older one was waiting")
		}
	})
}

func TestRestartKeepsTheDeadline(t *testing.T) {
	inBubble(t, func(t *testing.T, b *Budget) {
		old := start(t, b, job{steps: []int64{24 * mib, 20 * mib}, work: 20 * time.Second})
		young := start(t, b, job{steps: []int64{24 * mib, 20 * mib}, work: 20 * time.Second, timeout: 30 * time.Second})
		if <-young.done; !errors.Is(young.err, errTimeout) || time.Since(young.began) != 30*time.Second {
			t.Errorf("after %v: %v", time.Since(young.began), young.err)
		}
		succeed(t, old)
	})
}

// The younger query may be waiting for another node, on which the roles are reversed.
func TestAnOlderReadDisplacesARunningQuery(t *testing.T) {
	inBubble(t, func(t *testing.T, b *Budget) {
		running := start(t, b, job{steps: []int64{48 * mib}, work: time.Minute})
		forPeer := start(t, b, job{steps: []int64{mib}, age: time.Second})
		succeed(t, running, forPeer)
		if forPeer.took() != displaceAfter || running.attempts != 2 {
			t.Errorf("the older read took %v, and the other needed %d attempts", forPeer.took(), running.attempts)
		}
	})
}

func TestOnlyAnOverdueRuleAbortsAResponse(t *testing.T) {
	inBubble(t, func(t *testing.T, b *Budget) {
		export := start(t, b, job{steps: []int64{40 * mib}, respond: time.Hour})
		reader := start(t, b, job{steps: []int64{20 * mib}, age: time.Hour})
		small := start(t, b, job{rule: "a", steps: []int64{2 * mib}})
		fitting := start(t, b, job{rule: "a", steps: []int64{8 * mib}})
		if succeed(t, small, fitting); small.took()+fitting.took() != 0 {
			t.Errorf("rules that fit took %v and %v", small.took(), fitting.took())
		}
		if <-reader.done; !errors.Is(reader.err, errTimeout) {
			t.Errorf("a reader behind an export got %v", reader.err)
		}
		large := start(t, b, job{rule: "a", steps: []int64{20 * mib}})
		if succeed(t, large); large.took() != testTimeout/overdueShare {
			t.Errorf("the large rule took %v", large.took())
		}
		if <-export.done; !errors.Is(export.err, errAborted) {
			t.Errorf("the export ended with %v", export.err)
		}
	})
}

func TestRulesGoFirstAndTakeTurns(t *testing.T) {
	inBubble(t, func(t *testing.T, b *Budget) {
		holder := b.Open()
		mustGrow(t, holder, 48*mib)
		holder.Respond()
		names := []string{"reader 1", "reader 2", "reader 3", "a 1", "a 2", "a 3", "b 1"}
		jobs := map[string]*job{}
		for i, tenant := range []series.Tenant{"", "", "", "a", "a", "a", "b"} {
			jobs[names[i]] = start(t, b, job{rule: tenant, steps: []int64{40 * mib}, work: 100 * time.Millisecond})
		}
		holder.Close()
		for _, j := range jobs {
			succeed(t, j)
		}
		slices.SortFunc(names, func(x, y string) int { return jobs[x].evaluated.Compare(jobs[y].evaluated) })
		if want := []string{"a 1", "b 1", "reader 1", "a 2", "reader 2", "a 3", "reader 3"}; !slices.Equal(names, want) {
			t.Errorf("the order is %q, want %q", names, want)
		}
	})
}

func TestRefusalsByAPeerEndAtTheDeadline(t *testing.T) {
	inBubble(t, func(t *testing.T, b *Budget) {
		r, refusal, attempts := b.Open(), errors.New("the peer has no memory"), 0
		defer r.Close()
		r.WaitUntil(time.Now().Add(10 * time.Second))
		var err error
		for ; err == nil; err = r.Requeue(t.Context(), nil) {
			attempts++
			ctx := r.Attempt(t.Context())
			mustGrow(t, r, 1000)
			if r.Yield(refusal); ctx.Err() == nil || r.Respond() {
				t.Fatal("the attempt continues")
			}
		}
		if !errors.Is(err, refusal) || attempts != 15 || r.Held() != 0 {
			t.Errorf("after %d attempts, with %d bytes: %v", attempts, r.Held(), err)
		}
	})
}

func TestReadersThatFillTheHeapDoNotFailARule(t *testing.T) {
	b := newBudget(t, 0)
	reader := b.Open()
	mustGrow(t, reader, mib)
	b.heap = &heap{measure: func() (uint64, uint64, uint64) { return 95, 100, 1 }, collect: func() {}}
	rule := b.Open()
	rule.SetPriority("a", Priority{Rule: true})
	mustGrow(t, rule, 10*mib)
	reader.Close()
	if err := rule.Grow(t.Context(), mib); !errors.Is(err, errFull) {
		t.Errorf("with nothing else to refuse: %v", err)
	}
}

func TestRuleOutlastsAFullHeap(t *testing.T) {
	inBubble(t, func(t *testing.T, b *Budget) {
		fullUntil := time.Now().Add(5 * time.Second)
		b.heap = &heap{collect: func() {}, measure: func() (uint64, uint64, uint64) {
			if time.Now().Before(fullUntil) {
				return 95, 100, 1
			}
			return 50, 100, 1
		}}
		reader, rule := start(t, b, job{steps: []int64{10 * mib}}), start(t, b, job{rule: "a", steps: []int64{10 * mib}})
		if <-reader.done; !errors.Is(reader.err, errFull) {
			t.Errorf("the reader got %v", reader.err)
		}
		succeed(t, rule)
	})
}

func TestReadersUseWhatAWaitingExportLeaves(t *testing.T) {
	inBubble(t, func(t *testing.T, b *Budget) {
		export := job{steps: []int64{30 * mib}, respond: time.Hour, timeout: 2 * time.Hour}
		first, second := start(t, b, export), start(t, b, export)
		time.Sleep(time.Second)
		panel := start(t, b, job{steps: []int64{10 * mib}})
		if succeed(t, panel); panel.took() != 0 {
			t.Errorf("the panel took %v", panel.took())
		}
		if succeed(t, first, second); second.took() != time.Hour {
			t.Errorf("the second export waited for %v", second.took())
		}
	})
}

// Without the pace, all would start, fill the lane and displace each other again and again.
func TestLittleWorkIsLost(t *testing.T) {
	inBubble(t, func(t *testing.T, b *Budget) {
		var panels []*job
		for range 200 {
			panels = append(panels, start(t, b, job{steps: slices.Repeat([]int64{mib}, 10), work: 10 * time.Millisecond}))
		}
		succeed(t, panels...)
		if displaced := testutil.ToFloat64(b.metrics.restarts.WithLabelValues(restartDisplaced)); displaced > 20 {
			t.Errorf("%v of 200 queries were displaced", displaced)
		}
	})
}

func TestSlowQueriesDoNotSetThePace(t *testing.T) {
	inBubble(t, func(t *testing.T, b *Budget) {
		var slow []*job
		for range 3 * typicalWeight {
			slow = append(slow, start(t, b, job{steps: []int64{mib}, work: 100 * time.Second}))
		}
		succeed(t, slow...)
	})
}
