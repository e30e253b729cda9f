package rules

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"math"
	"net/url"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	promrules "github.com/prometheus/prometheus/rules"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/internal/tier"
	"herringbone/internal/work"
	"herringbone/rules/runner"
	"herringbone/rules/spec"
	"herringbone/storage/catalog"
	"herringbone/storage/limits"
	"herringbone/storage/series"
)

// world is a store and a catalog for managers that run in simulated time. Every query returns a series for each letter
// that script has for the minute in question.
type world struct {
	t         *testing.T
	start     time.Time
	script    []string
	fromFiles bool             // Otherwise, groups behave like those of the API.
	engine    runner.QueryFunc // Replaces the script if it is set.
	prepare   func(*Options)   // Called before a manager is created.
	sender    promrules.Sender // Replaces all Alertmanagers if it is set.
	memory    int64            // Replaces the limit for the state of rules if it is set.

	mu                 sync.Mutex
	down               bool
	queryErr, writeErr error
	queryTime          time.Duration
	samples            map[string]uint64 // By series and time.
	writes             int
	reports            map[string]storedReport
	deleteRequests     []catalog.Tombstone
	deleteRunning      bool
	retained           time.Duration
	deletions, known   series.Deletions // In the catalog, and on the node.
	checkpoints        map[string]catalog.RuleCheckpoint
}

func newWorld(t *testing.T, script string) *world {
	return &world{t: t, start: time.Now(), script: strings.Fields(script), samples: map[string]uint64{}, reports: map[string]storedReport{}, checkpoints: map[string]catalog.RuleCheckpoint{}}
}

func (w *world) locked(f func()) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.down {
		return series.ErrNotReady
	}
	f()
	return nil
}

func (w *world) knownDeletions() series.Deletions {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.known
}

func (w *world) confirmDeletions(context.Context) error {
	return w.locked(func() { w.known = w.deletions })
}

func (w *world) setDown(down bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.down = down
}

func (w *world) query(ctx context.Context, t series.Tenant, expr string, at, end time.Time, step time.Duration, use func(parser.Value, annotations.Annotations) error) error {
	if w.engine != nil {
		return w.engine(ctx, t, expr, at, end, step, use)
	}
	if err := w.locked(func() {}); err != nil || work.Sleep(ctx, w.queryTime) != nil {
		return series.ErrNotReady
	}
	var failure error
	if _ = w.locked(func() { failure = w.queryErr }); failure != nil {
		return failure
	}
	var v promql.Vector
	for _, letter := range strings.Trim(w.script[min(max(int(at.Sub(w.start)/time.Minute), 0), len(w.script)-1)], "-") {
		v = append(v, promql.Sample{Metric: labels.FromStrings("id", string(letter)), T: at.UnixMilli(), F: 1})
	}
	return use(v, nil)
}

func (w *world) Append(_ context.Context, _ series.Tenant, b *series.Batch) (series.Written, error) {
	var failure error
	if _ = w.locked(func() { failure = w.writeErr }); failure != nil {
		return series.Written{}, failure
	}
	return series.Written{}, w.locked(func() {
		w.writes++
		for i, e := range b.Entries {
			w.samples[fmt.Sprintf("%q %d", e.Key, b.Samples[i].T-w.start.UnixMilli())] = math.Float64bits(b.Samples[i].V)
		}
	})
}

// worldCatalog has checkpoints, and no stored groups.
type worldCatalog struct {
	Catalog
	*world
}

func (worldCatalog) RuleGroups(_ context.Context, v catalog.RuleGroupsVersion) ([]catalog.RuleGroup, catalog.RuleGroupsVersion, error) {
	return nil, v, nil
}
func (worldCatalog) ExpireRuleCheckpoints(context.Context) error { return nil }

func (c worldCatalog) RuleSlots(context.Context) (map[string]int64, error) {
	slots := map[string]int64{}
	return slots, c.locked(func() {
		for id, p := range c.checkpoints {
			slots[id] = p.Slot
		}
	})
}

func (c worldCatalog) Receipts(context.Context, series.Tenant, int) (list []catalog.Tombstone, err error) {
	err = c.locked(func() { list = c.deleteRequests })
	return list, err
}

func (c worldCatalog) DeleteMayBeRunning(context.Context, series.Tenant) (running bool, err error) {
	err = c.locked(func() { running = c.deleteRunning })
	return running, err
}

func (w *world) retainedFor(series.Tenant) (d time.Duration) {
	_ = w.locked(func() { d = w.retained })
	return d
}

func (c worldCatalog) RuleCheckpoints(_ context.Context, ids []string) (map[string]catalog.RuleCheckpoint, error) {
	found := map[string]catalog.RuleCheckpoint{}
	return found, c.locked(func() {
		for _, id := range ids {
			if p := c.checkpoints[id]; p.State != "" {
				found[id] = p
			}
		}
	})
}

func (c worldCatalog) SaveRuleCheckpoints(_ context.Context, list []catalog.RuleCheckpoint) error {
	return c.locked(func() {
		for _, p := range list {
			if old, exists := c.checkpoints[p.ID]; !exists || p.State == "" || p.Slot >= old.Slot || old.Slot > time.Now().UnixMilli() {
				c.checkpoints[p.ID] = p
			}
		}
	})
}

type storedReport struct {
	about   string
	expires time.Time
}

func (c worldCatalog) Report(_ context.Context, name, _, about string, term time.Duration) error {
	return c.locked(func() { c.reports[name] = storedReport{about, time.Now().Add(term)} })
}

func (c worldCatalog) Descriptions(_ context.Context, _ string, ago time.Duration) (list []catalog.Description, err error) {
	err = c.locked(func() {
		for name, r := range c.reports {
			if left := time.Until(r.expires); left > -ago {
				list = append(list, catalog.Description{Name: name, About: r.about, Left: left})
			}
		}
	})
	return list, err
}

// addPeer publishes the report of another node, which stays valid although that node does nothing.
func (w *world) addPeer(r report) {
	text, err := json.Marshal(r)
	if err == nil {
		err = worldCatalog{world: w}.Report(w.t.Context(), reportPrefix+"peer", "peer", string(text), 24*time.Hour)
	}
	if err != nil {
		w.t.Fatal(err)
	}
}

func settingsWith(t *testing.T, group string) spec.Settings {
	s := spec.Settings{Parser: spec.StoredParser, Interval: time.Minute, QueryOffset: time.Minute, MaxCatchUp: time.Hour, ResendDelay: time.Minute, ExternalURL: &url.URL{}}
	s.MaxWait, s.SenderLabels = 5*time.Minute, []string{"job"}
	for text := range strings.SplitSeq(group, "\n---\n") {
		if text == "" {
			continue
		}
		g, err := spec.ParseGroup([]byte(text), "t", "n", spec.StoredParser)
		if err != nil {
			t.Fatal(err)
		}
		s.Files = append(s.Files, g)
	}
	return s
}

// run starts a manager. After kill, nothing that it still had in memory is saved.
func (w *world) run(group string) (m *Manager, kill func()) {
	s := settingsWith(w.t, group)
	for _, g := range s.Files {
		g.FromFile = w.fromFiles
	}
	o := Options{
		Catalog: worldCatalog{world: w}, Engine: func() runner.QueryFunc { return w.query }, Sink: w, RepairSink: w,
		Available: func(context.Context) error { return w.locked(func() {}) }, Limits: func(series.Tenant) *limits.Limits { return &limits.Limits{} },
		CatalogOutage: func() error { return nil },
		Deletions:     w.knownDeletions, ConfirmDeletions: w.confirmDeletions, Retained: w.retainedFor,
		MultiTenant: func() bool { return false }, MaxConcurrency: 2, Logger: slog.New(slog.DiscardHandler),
	}
	if w.prepare != nil {
		w.prepare(&o)
	}
	m, err := New(o, s)
	if err != nil {
		w.t.Fatal(err)
	}
	if w.memory > 0 {
		m.env.Memory = runner.NewStateMemory(w.memory)
	}
	if w.sender != nil {
		m.env.SenderFor = func(string) promrules.Sender { return w.sender }
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = m.Run(ctx) })
	return m, func() {
		w.setDown(true)
		cancel()
		running.Wait()
		w.setDown(false)
	}
}

const mixedGroup = `
name: g
rules:
- {record: recorded, expr: input}
- {alert: Held, expr: input, for: 2m, keep_firing_for: 3m, labels: {id: 'x{{ $labels.id }}'}}
- {alert: Immediate, expr: input}
`

// TestInterruptions checks that the samples, staleness markers and alert states of an interrupted run match an
// unbroken run, wherever a brief interruption starts. TestModel covers long ones.
func TestInterruptions(t *testing.T) {
	const length = 30 * time.Minute
	record := func(at time.Duration, interrupt func(w *world, m *Manager, kill func()) func()) (samples map[string]uint64) {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, "- a ab ab a - - ab b - - - - - a c c c c - c")
			m, kill := w.run(mixedGroup)
			time.Sleep(at)
			kill = interrupt(w, m, kill)
			time.Sleep(time.Until(w.start.Add(length)))
			kill()
			samples = w.samples
		})
		return samples
	}
	want := record(0, func(_ *world, _ *Manager, kill func()) func() { return kill })
	if len(want) < 100 {
		t.Fatalf("only %d samples", len(want))
	}
	failing := func(query, write error) func(*world, *Manager, func()) func() {
		return func(w *world, _ *Manager, kill func()) func() {
			_ = w.locked(func() { w.queryErr, w.writeErr = query, write })
			time.Sleep(20 * time.Second)
			_ = w.locked(func() { w.queryErr, w.writeErr = nil, nil })
			return kill
		}
	}
	for name, interrupt := range map[string]func(*world, *Manager, func()) func(){
		"query limit":   failing(nil, &limits.Error{After: time.Second}),
		"write error":   failing(nil, os.ErrClosed),
		"overload":      failing(series.ErrOverload, nil),
		"storage error": failing(promql.ErrStorage{Err: os.ErrClosed}, nil),
		"crash": func(w *world, _ *Manager, kill func()) func() {
			kill()
			time.Sleep(20 * time.Second)
			_, kill = w.run(mixedGroup)
			return kill
		},
		"outage": func(w *world, _ *Manager, kill func()) func() {
			w.setDown(true)
			time.Sleep(20 * time.Second)
			w.setDown(false)
			return kill
		},
		"edit": func(w *world, m *Manager, kill func()) func() {
			if err := m.Configure(settingsWith(w.t, mixedGroup+"limit: 100\n")); err != nil {
				w.t.Error(err)
			}
			return kill
		},
	} {
		for at := 90 * time.Second; at < 22*time.Minute; at += tier.Size[time.Duration](985, 197, 197) * time.Second {
			if diff := cmp.Diff(want, record(at, interrupt)); diff != "" {
				t.Fatalf("%s after %v (-want +got):\n%s", name, at, diff)
			}
		}
	}
}

func TestCatchUpIsBounded(t *testing.T) {
	const group = "{name: g, rules: [{record: r, expr: input}]}"
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a")
		_, kill := w.run(group)
		time.Sleep(5 * time.Minute)
		kill()
		time.Sleep(3 * time.Hour)
		before := len(w.samples)
		_, kill = w.run(group)
		time.Sleep(25 * time.Second)
		_ = w.locked(func() {
			if len(w.samples) != before {
				t.Error("the node caught up before clients could send their backlog")
			}
		})
		time.Sleep(90 * time.Second)
		kill()
		if n := len(w.samples) - before; n < 60 || n > 62 {
			t.Errorf("caught up on %d evaluations, want those of one hour", n)
		}
	})
}

func TestSlowGroupStaysCurrent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a")
		w.queryTime = 20 * time.Second
		m, kill := w.run("{name: g, interval: 10s, rules: [{record: r, expr: input}]}")
		defer kill()
		time.Sleep(30 * time.Minute)
		if late := m.overdue(time.Now()); late <= 0 || late > 90*time.Second {
			t.Errorf("the group is %v overdue", late)
		}
	})
}

func TestRemovedRulesAreMarkedStale(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a")
		m, kill := w.run("{name: g, rules: [{record: one, expr: input}, {record: two, expr: input}]}")
		for i, next := range []string{"{name: g, rules: [{record: one, expr: input}]}", ""} {
			time.Sleep(3 * time.Minute)
			if err := m.Configure(settingsWith(t, next)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * time.Minute)
			markers := 0
			_ = w.locked(func() {
				for _, bits := range w.samples {
					if bits == math.Float64bits(runner.StaleMarker) {
						markers++
					}
				}
			})
			if markers != i+1 {
				t.Errorf("%d staleness markers after removal %d", markers, i+1)
			}
		}
		kill()
		if w.writes > 10 {
			t.Errorf("%d writes: independent rules should share one", w.writes)
		}
	})
}

func TestNodeWithoutAlertmanagersYields(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a")
		w.addPeer(report{Available: true, Notifies: map[series.Tenant]bool{"t": true}})
		m, kill := w.run(mixedGroup)
		time.Sleep(10 * time.Minute)
		kill()
		if late := m.overdue(time.Now()); len(w.samples) > 0 || late < 8*time.Minute {
			t.Errorf("%d samples, %v overdue", len(w.samples), late)
		}
	})
}

func TestPanicFailsOnlyTheRule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, kill := newWorld(t, "").run(mixedGroup) // Every query panics without a script.
		defer kill()
		time.Sleep(3 * time.Minute)
		g := m.settings.Load().Files[0]
		states, err := m.states(t.Context(), []*spec.Group{g})
		if err != nil || !strings.HasPrefix(states[g.ID].Rules[2].Error, "internal error") {
			t.Errorf("%+v, %v", states[g.ID], err)
		}
	})
}
