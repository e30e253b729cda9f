package rules

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/annotations"
	"golang.org/x/sync/semaphore"

	"herringbone/rules/runner"
	"herringbone/rules/spec"
	"herringbone/storage/aggregate"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

const oneRule = "{name: g, rules: [{record: r, expr: input}]}"

func (w *world) count() (n int) {
	_ = w.locked(func() { n = len(w.samples) })
	return n
}

func (w *world) state(m *Manager) *runner.Checkpoint {
	g := m.settings.Load().Files[0]
	states, err := m.states(w.t.Context(), []*spec.Group{g})
	if err != nil || states[g.ID] == nil {
		w.t.Fatalf("no state: %v", err)
	}
	return states[g.ID]
}

func TestLastingFailureIsReported(t *testing.T) {
	for failure, after := range map[error]time.Duration{status.ErrSaturated: 5 * time.Minute, promql.ErrQueryTimeout("test"): 0} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, "a")
			w.queryErr = failure
			m, kill := w.run(oneRule)
			defer kill()
			time.Sleep(3 * time.Minute)
			if c := w.state(m); c.Rules[0].Error != failure.Error() {
				t.Errorf("%v: the state is %+v", failure, c)
			}
			time.Sleep(after)
			if late := m.overdue(time.Now()); late > time.Minute {
				t.Errorf("%v: the group is %v overdue", failure, late)
			}
		})
	}
}

func TestPauseDelaysEvaluation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a")
		m, kill := w.run("{name: g, interval: 10s, rules: [{record: r, expr: input}]}")
		defer kill()
		time.Sleep(5 * time.Minute)
		synctest.Wait()
		m.senders.Ticked.Add(-120_000)
		before := w.count()
		if time.Sleep(25 * time.Second); w.count() != before {
			t.Error("rules ran before clients could send their backlog")
		}
		if time.Sleep(95 * time.Second); w.count() != before+12 {
			t.Errorf("%d evaluations in 2 minutes", w.count()-before)
		}
	})
}

func TestShorterOffsetKeepsAlertsFiring(t *testing.T) {
	const rules = "rules: [{alert: A, expr: input, for: 2m}]}"
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a")
		_, kill := w.run("{name: g, query_offset: 10m, " + rules)
		time.Sleep(5 * time.Minute)
		kill()
		clear(w.samples)
		_, kill = w.run("{name: g, " + rules)
		time.Sleep(5 * time.Minute)
		kill()
		for sample := range w.samples {
			if strings.Contains(sample, "pending") {
				t.Errorf("the alert is pending again: %s", sample)
			}
		}
	})
}

func TestSkippedTimeDoesNotCountTowardsFor(t *testing.T) {
	const group = "{name: g, rules: [{alert: A, expr: input, for: 2h}]}"
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a")
		_, kill := w.run(group)
		time.Sleep(5 * time.Minute)
		kill()
		time.Sleep(3 * time.Hour)
		m, kill := w.run(group)
		defer kill()
		time.Sleep(5 * time.Minute)
		if a := w.state(m).Rules[0].Alerts[0]; !a.FiredAt.IsZero() {
			t.Errorf("the alert is firing: %+v", a)
		}
	})
}

func TestShorterOffsetLeavesNoGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a")
		_, kill := w.run("{name: g, query_offset: 10m, rules: [{record: r, expr: input}]}")
		time.Sleep(5 * time.Minute)
		kill()
		_, kill = w.run(oneRule)
		defer kill()
		if time.Sleep(5 * time.Minute); w.count() != 19 {
			t.Errorf("%d samples for 19 minutes", w.count())
		}
	})
}

func TestTotalSizeOfGroupsIsLimited(t *testing.T) {
	m := &Manager{}
	large, v := &spec.Group{Namespace: "new", Size: spec.MaxExpandedBytes}, &view{stored: map[catalog.RuleGroup]*spec.Group{}}
	m.view.Store(v)
	var rows []catalog.RuleGroup
	for i := range maxTenantBytes / spec.MaxExpandedBytes {
		rows = append(rows, catalog.RuleGroup{Name: fmt.Sprint(i)})
		v.stored[rows[i]] = large
	}
	if m.checkTotalSize(large, rows[1:]) != nil || m.checkTotalSize(large, rows) == nil {
		t.Error("the total size of the groups is not limited correctly")
	}
}

type smallCatalog struct{ worldCatalog }

func (c smallCatalog) SaveRuleCheckpoints(ctx context.Context, list []catalog.RuleCheckpoint) error {
	for _, p := range list {
		if len(p.State) > maxSharedBytes {
			return errors.New("too large")
		}
	}
	return c.worldCatalog.SaveRuleCheckpoints(ctx, list)
}

func TestLargeCheckpointDoesNotBlockOthers(t *testing.T) {
	w := newWorld(t, "")
	s := &checkpoints{saving: semaphore.NewWeighted(1), catalog: smallCatalog{worldCatalog{world: w}}, checkTenant: func(context.Context, *spec.Group) error { return nil }, unsaved: map[string]*unsavedCheckpoint{}}
	s.put(&spec.Group{ID: "large"}, &runner.Checkpoint{Rules: []runner.SavedRule{{Key: strings.Repeat("x", maxSharedBytes)}}})
	s.put(&spec.Group{ID: "small"}, &runner.Checkpoint{})
	if err := s.save(t.Context()); err == nil || len(w.checkpoints) != 1 || len(s.unsaved) != 1 {
		t.Errorf("%d saved, %d unsaved, %v", len(w.checkpoints), len(s.unsaved), err)
	}
}

// TestBackfillOfRunningGroup backfills a running group that is not from a file.
func TestBackfillOfRunningGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "")
		w.engine = func(_ context.Context, _ series.Tenant, _ string, at, _ time.Time, _ time.Duration, use func(parser.Value, annotations.Annotations) error) error {
			return use(promql.Scalar{T: at.UnixMilli(), V: 1}, nil)
		}
		const group = "{name: g, rules: [{record: r, expr: r}]}"
		m, kill := w.run(group)
		time.Sleep(30 * time.Minute)
		kill()
		samples, writes := w.count(), w.writes
		url := fmt.Sprintf("/?file=another-path&rule=0&steps=20&start=%d&end=%d", w.start.UnixMilli(), time.Now().UnixMilli())
		if err := m.serveBackfill(httptest.NewRecorder(), httptest.NewRequest("POST", url, strings.NewReader(group)), "t"); err != nil {
			t.Fatal(err)
		}
		if w.count() != samples || w.writes != writes+20 {
			t.Errorf("%d new samples in %d writes", w.count()-samples, w.writes-writes)
		}
	})
}

func TestBackfillStatuses(t *testing.T) {
	for want, err := range map[int]error{
		http.StatusUnprocessableEntity: errors.Join(runner.QueryError{}, series.ErrInvalid),
		http.StatusConflict:            errors.Join(nil, runner.HiddenError{}),
		http.StatusServiceUnavailable:  series.ErrOverload,
	} {
		if got, _ := status.Of(withBackfillStatus(err)); got != want {
			t.Errorf("got %d, want %d", got, want)
		}
	}
}

func TestApproximateResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "")
		var result parser.Value = promql.Scalar{V: 1}
		w.engine = func(_ context.Context, _ series.Tenant, _ string, _, _ time.Time, _ time.Duration, use func(parser.Value, annotations.Annotations) error) error {
			return use(result, annotations.New().Add(aggregate.ErrApproximate))
		}
		m, kill := w.run("{name: g, rules: [{record: r, expr: input}, {alert: A, expr: input}]}")
		defer kill()
		time.Sleep(2 * time.Minute)
		if r := w.state(m).Rules; r[0].Error != "" || len(r[0].Warnings) != 1 || len(r[1].Warnings) != 1 || len(r[1].Alerts) != 1 {
			t.Errorf("the state is %+v", r)
		}
		request := httptest.NewRequest("POST", "/?file=n&rule=0&steps=20&start=0&end=600000", strings.NewReader(oneRule))
		synctest.Wait()
		result = promql.Matrix{{Floats: []promql.FPoint{{T: 0, F: 1}}}}
		res := httptest.NewRecorder()
		if err := m.serveBackfill(res, request, "t"); err != nil || !strings.Contains(res.Body.String(), "approximate") {
			t.Errorf("backfill: %s, %v", res.Body, err)
		}
	})
}

func TestAPIShowsEvaluatedDefinition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a")
		w.fromFiles = true
		_, kill := w.run(oneRule)
		defer kill()
		time.Sleep(10 * time.Second)
		w.prepare = func(o *Options) { o.Node, o.Sink = "reader", nil }
		m, kill := w.run(strings.Replace(oneRule, "input", "edited", 1))
		defer kill()
		time.Sleep(2 * time.Minute)
		res := httptest.NewRecorder()
		err := m.serveRules(res, httptest.NewRequest("GET", "/", nil), series.TenantSet{"t"})
		if body := res.Body.String(); err != nil || !strings.Contains(body, `"query":"input"`) || !strings.Contains(body, "file differs") {
			t.Errorf("%s, %v", body, err)
		}
	})
}
