package runner

import (
	"context"
	"log/slog"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	promrules "github.com/prometheus/prometheus/rules"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/internal/work"
	"herringbone/rules/senders"
	"herringbone/rules/spec"
	"herringbone/storage/limits"
	"herringbone/storage/series"
)

const oneRule = "{name: g, rules: [{record: r, expr: input}]}"

func settingsWith(t *testing.T, groups string) spec.Settings {
	s := spec.Settings{Interval: time.Minute, QueryOffset: time.Minute, MaxCatchUp: time.Hour, ResendDelay: time.Minute, ExternalURL: &url.URL{}}
	for text := range strings.SplitSeq(groups, "\n---\n") {
		g, err := spec.ParseGroup([]byte(text), "t", "n", spec.StoredParser)
		if err != nil {
			t.Fatal(err)
		}
		s.Files = append(s.Files, g)
	}
	return s
}

// node is a healthy Host that stores nothing. Each query takes a tenth of a second, and returns a series for each letter.
type node struct {
	env      *Env
	settings spec.Settings
	graph    *Graph
	letters  string
}

func newNode(t *testing.T, letters, groups string) *node {
	n, log := &node{settings: settingsWith(t, groups), letters: letters}, slog.New(slog.DiscardHandler)
	n.graph = NewGraph(n.settings.Files, &n.settings)
	n.env = &Env{
		Engine: func() QueryFunc { return n.query }, Sink: n, Limits: func(series.Tenant) *limits.Limits { return &limits.Limits{} }, Logger: log,
		LiveCapacity: NewCapacity(2), BackgroundCapacity: NewCapacity(1), Memory: NewStateMemory(MaxStateBytes), Senders: senders.New(log),
		SenderFor: func(string) promrules.Sender { return nil }, Metrics: NewMetrics(prometheus.NewRegistry()), Recorder: NewRecorder(nil, n),
	}
	return n
}

func (n *node) Settings() *spec.Settings                                  { return &n.settings }
func (n *node) Graph() *Graph                                             { return n.graph }
func (*node) CheckTenant(context.Context, *spec.Group) error              { return nil }
func (*node) Deleted(*spec.Group) bool                                    { return false }
func (*node) DeletedBy(context.Context, series.Tenant) (time.Time, error) { return time.Time{}, nil }
func (*node) Publish(*spec.Group, *Checkpoint)                            {}
func (*node) Save(context.Context)                                        {}
func (*node) Evaluating() bool                                            { return true }
func (*node) Offline() bool                                               { return false }

func (*node) ProgressOf(context.Context, *spec.Group, string) (RuleProgress, bool) {
	return RuleProgress{}, false
}

func (*node) Append(context.Context, series.Tenant, *series.Batch) (series.Written, error) {
	return series.Written{}, nil
}

func (n *node) query(ctx context.Context, _ series.Tenant, _ string, at, _ time.Time, _ time.Duration, use func(parser.Value, annotations.Annotations) error) error {
	if work.Sleep(ctx, 100*time.Millisecond) != nil {
		return series.ErrNotReady
	}
	var v promql.Vector
	for _, letter := range n.letters {
		v = append(v, promql.Sample{Metric: labels.FromStrings("id", string(letter)), T: at.UnixMilli(), F: 1})
	}
	return use(v, nil)
}

func (n *node) start(t *testing.T, group int) (r *Runner, stop func()) {
	r = New(t.Context(), n.env, n, n.settings.Files[group], nil, nil)
	r.Start(t.Context())
	return r, func() {
		r.Cancel()
		<-r.Done()
	}
}

func TestTenantMemoryIsLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, "abcdefghij", "{name: g, rules: [{alert: A, expr: input}, {alert: B, expr: input}, {record: r, expr: input, labels: {a: "+strings.Repeat("x", 500)+"}}]}")
		n.env.Memory.limit = 12_000
		running, stop := n.start(t, 0)
		time.Sleep(3 * time.Minute)
		for i, r := range running.Latest().Rules {
			if strings.Contains(r.Error, "of memory") != (i > 0) {
				t.Errorf("rule %d: error %q", i, r.Error)
			}
		}
		if stop(); len(n.env.Memory.used) > 0 {
			t.Errorf("still reserved: %v", n.env.Memory.used)
		}
	})
}

func TestSlowTemplatesYieldAndTimeOut(t *testing.T) {
	const slow = `rules: [{alert: A, expr: input, annotations: {a: '{{ range 5000 }}{{ $x := query "input" }}{{ end }}'}}]}`
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, "a", "{name: a, "+slow+"\n---\n{name: b, "+slow)
		r, stop := n.start(t, 0)
		defer stop()
		_, stopOther := n.start(t, 1)
		defer stopOther()
		time.Sleep(3 * time.Minute)
		ctx, cancel := context.WithTimeout(t.Context(), 2*turnLength)
		defer cancel()
		if err := n.env.LiveCapacity.slots.Acquire(ctx, "other", 1); err != nil {
			t.Errorf("another tenant did not get a turn: %v", err)
		}
		if c := r.Latest(); c == nil || c.Rules[0].Error != errTemplateTimeout.Error() {
			t.Errorf("the state is %+v", c)
		}
	})
}
