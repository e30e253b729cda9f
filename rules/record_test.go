package rules

import (
	"context"
	"log/slog"
	"maps"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/prometheus/promql"

	"herringbone/storage/series"
)

// recordLog stores the records of evaluations, and the server log.
type recordLog struct {
	mu       sync.Mutex
	byTime   map[int64]float64
	lines    strings.Builder
	err      error
	hangsFor time.Duration
}

func (l *recordLog) change(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
}

func (l *recordLog) Write(line []byte) (int, error) {
	l.change(func() { l.lines.Write(line) })
	return len(line), nil
}

func (l *recordLog) Append(_ context.Context, _ series.Tenant, b *series.Batch) (w series.Written, err error) {
	time.Sleep(l.hangsFor)
	l.change(func() {
		if err = l.err; err == nil && b.Origin == series.OriginSelf {
			for _, s := range b.Samples {
				l.byTime[s.T] = s.V
			}
		}
	})
	return w, err
}

func recordedWorld(t *testing.T, script string) (*world, *recordLog) {
	w, l := newWorld(t, script), &recordLog{byTime: map[int64]float64{}}
	w.prepare = func(o *Options) { o.RecordSink, o.Logger = l, slog.New(slog.NewTextHandler(l, nil)) }
	return w, l
}

func TestEveryEvaluationLeavesARecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, l := recordedWorld(t, "ab")
		_, kill := w.run("{name: g, query_offset: 0s, align_evaluation_time_on_interval: true, rules: [{alert: A, expr: input}]}")
		defer kill()
		time.Sleep(50 * time.Second)
		want := map[int64]float64{}
		for _, c := range []struct {
			query, write, record error
			value                float64
		}{
			{value: 2}, {query: promql.ErrTooManySamples("the test"), value: -2}, {write: os.ErrClosed, value: -6},
			{record: os.ErrClosed, value: 2}, {value: 2},
		} {
			_ = w.locked(func() { w.queryErr, w.writeErr = c.query, c.write })
			l.change(func() { l.err = c.record })
			want[time.Now().Add(10*time.Second).UnixMilli()] = c.value
			time.Sleep(time.Minute)
		}
		l.change(func() {
			if !maps.Equal(l.byTime, want) {
				t.Errorf("got %v, want %v", l.byTime, want)
			}
		})
	})
}

func TestHungRecordsDelayNoEvaluation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, l := recordedWorld(t, "-")
		l.hangsFor = 10 * time.Minute
		m, kill := w.run("{name: g, rules: [{alert: A, expr: input}]}")
		defer kill()
		time.Sleep(8 * time.Minute)
		if overdue := m.overdue(time.Now()); overdue > 0 {
			t.Errorf("the group is %v overdue", overdue)
		}
	})
}

func TestEachChangeOfHealthIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, l := recordedWorld(t, "ab ab ab abc abc ab")
		_, kill := w.run("{name: g, limit: 2, query_offset: 0s, rules: [{record: noise, expr: input, labels: {id: same}}, {alert: A, expr: input}]}")
		defer kill()
		time.Sleep(8 * time.Minute)
		l.change(func() {
			var about []string
			for line := range strings.Lines(l.lines.String()) {
				if strings.Contains(line, "rule=A") {
					about = append(about, line)
				}
			}
			if len(about) != 2 || !strings.Contains(about[0], "exceeded limit") || !strings.Contains(about[1], "succeeded again") {
				t.Errorf("the log is:\n%s", &l.lines)
			}
		})
	})
}
