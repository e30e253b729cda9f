package rules

import (
	"context"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"

	"herringbone/storage/series"
)

// TestCatchUpWaitsForInputs restarts a slow group and a fast group that reads its results.
func TestCatchUpWaitsForInputs(t *testing.T) {
	const (
		base  = "{name: base, rules: [{record: base, expr: slow}]}"
		cycle = "{name: base, rules: [{record: base, expr: slow + derived}]}"
		users = `{name: users, rules: [{record: derived, expr: '{"base"}'}]}`
	)
	for name, nodes := range map[string][]string{
		"one node":  {users + "\n---\n" + base},
		"cycle":     {users + "\n---\n" + cycle},
		"two nodes": {users, base},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, "")
			var baseAt time.Time
			reads, overtaken := 0, 0
			w.engine = func(ctx context.Context, _ series.Tenant, expr string, at, _ time.Time, _ time.Duration, use func(parser.Value) error) error {
				slow := strings.HasPrefix(expr, "slow")
				if slow && !sleep(ctx, time.Second) {
					return ctx.Err()
				}
				_ = w.locked(func() {
					if slow {
						baseAt = at
					} else if reads++; !baseAt.IsZero() && at.Sub(baseAt) > time.Minute {
						overtaken++
					}
				})
				return use(promql.Vector{})
			}
			for range 2 {
				var kills []func()
				for _, owned := range nodes {
					w.owned = owned
					_, kill := w.run(strings.Join(nodes, "\n---\n"), fixedDuty{})
					kills = append(kills, kill)
				}
				time.Sleep(10 * time.Minute)
				for _, kill := range kills {
					kill()
				}
				time.Sleep(20 * time.Minute)
			}
			if overtaken > 0 || reads < 40 {
				t.Errorf("%s: %d of %d evaluations ran before their input", name, overtaken, reads)
			}
		})
	}
}

func TestCatchUpContinuesWithoutStalledInput(t *testing.T) {
	const users = "{name: users, rules: [{record: derived, expr: base}]}"
	const base = "{name: base, rules: [{record: base, expr: input}]}"
	const both = users + "\n---\n" + base
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a")
		w.owned = base
		_, killBase := w.run(both, fixedDuty{})
		w.owned = users
		_, kill := w.run(both, fixedDuty{})
		time.Sleep(5 * time.Minute)
		killBase()
		kill()
		time.Sleep(20 * time.Minute)
		before := len(w.samples)
		_, kill = w.run(both, fixedDuty{})
		time.Sleep(5 * time.Minute)
		kill()
		if n := len(w.samples) - before; n < 25 {
			t.Errorf("%d evaluations in 25 minutes", n)
		}
	})
}

func TestMovedRuleIsNotMarkedStale(t *testing.T) {
	const kept, moved = "{record: kept, expr: input}", "{record: moved, expr: input}"
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a")
		m, kill := w.run("{name: a, rules: ["+kept+", "+moved+"]}", fixedDuty{})
		for _, next := range []string{
			"{name: b, rules: [" + kept + ", " + moved + "]}",
			"{name: b, rules: [" + kept + "]}\n---\n{name: c, rules: [" + moved + "]}",
		} {
			time.Sleep(3 * time.Minute)
			if err := m.Configure(settingsWith(t, next)); err != nil {
				t.Error(err)
			}
		}
		time.Sleep(3 * time.Minute)
		kill()
		for sample, bits := range w.samples {
			if bits == math.Float64bits(staleMarker) {
				t.Errorf("%s is a staleness marker", sample)
			}
		}
	})
}

func TestSlowTemplatesYieldAndTimeOut(t *testing.T) {
	const slow = `rules: [{alert: A, expr: input, annotations: {a: '{{ range 5000 }}{{ $x := query "input" }}{{ end }}'}}]}`
	const groups = "{name: a, " + slow + "\n---\n{name: b, " + slow
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a")
		w.queryTime = 100 * time.Millisecond
		m, kill := w.run(groups, fixedDuty{})
		defer kill()
		time.Sleep(3 * time.Minute)
		ctx, cancel := context.WithTimeout(t.Context(), 2*turnLength)
		defer cancel()
		if err := m.slots.Acquire(ctx, "other", 1); err != nil {
			t.Errorf("another tenant did not get a turn: %v", err)
		}
		g := m.settings.Load().Files[0]
		states, err := m.states(t.Context(), []*Group{g})
		if err != nil || states[g.id] == nil || states[g.id].Rules[0].Error != errTemplateTimeout.Error() {
			t.Errorf("%+v, %v", states[g.id], err)
		}
	})
}
