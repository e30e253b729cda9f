package engine

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	prom "github.com/prometheus/prometheus/promql"

	"herringbone/internal/work"
	"herringbone/promql/queryable"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

func TestTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := turns{work.NewFairSemaphore[series.Tenant](1, nil)}
		begin := time.Now()
		take := func() func() {
			t.Helper()
			end, err := turns.take(t.Context(), "a")
			if err != nil {
				t.Fatal(err)
			}
			return end
		}
		quick := take()
		quick()
		quick()
		long := take()
		if waited := time.Since(begin); waited != 0 {
			t.Errorf("a free turn was waited for, %v", waited)
		}
		next := take()
		if waited := time.Since(begin); waited != turnTime {
			t.Errorf("the next query began after %v, want %v", waited, turnTime)
		}
		long() // It has no turn any more, so it gives none back.
		ctx, cancel := context.WithTimeout(t.Context(), turnTime/2)
		defer cancel()
		if _, err := turns.take(ctx, "a"); err == nil {
			t.Error("two queries have the only turn")
		}
		next()
	})
}

func TestQueueEndsWithTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := suiteEngine(t, 1000)
		e.gate = newGate(1)
		e.timeout = time.Minute
		if _, err := e.gate.enter(t.Context(), "a"); err != nil {
			t.Fatal(err)
		}
		begun := time.Now()
		q, err := e.NewInstantQuery(t.Context(), queryable.New(&seriestest.Memory{}, "default", 0), nil, "1", time.Now())
		if err != nil {
			t.Fatal(err)
		}
		var timeout prom.ErrQueryTimeout
		if res := q.Exec(t.Context()); !errors.As(res.Err, &timeout) || time.Since(begun) != time.Minute {
			t.Errorf("after %v: %v", time.Since(begun), res.Err)
		}
		e.gate.leave("a")
		if running, err := e.gate.enter(t.Context(), "a"); running != 1 || err != nil {
			t.Errorf("the slot was not given back: %d %v", running, err)
		}
	})
}

func TestYieldedTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cores := turns{work.NewFairSemaphore[series.Tenant](1, nil)}
		turn, _ := cores.begin(t.Context(), "a")
		defer turn.end()
		ctx := series.WithTurn(t.Context(), turn)
		for i, step := range []struct {
			do   func(context.Context)
			held int64
		}{{series.YieldTurn, 0}, {series.ResumeTurn, 1}, {series.YieldTurn, 0}, {series.ResumeTurn, 0}} {
			step.do(ctx)
			if held, _ := cores.Used("a"); held != step.held {
				t.Errorf("step %d: holds %d turns, want %d", i, held, step.held)
			}
		}
	})
}
