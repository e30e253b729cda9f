package rules

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/rules/runner"
)

func TestRulesThatReadEachOtherCatchUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 1, "{name: a, rules: [{record: 'r:a', expr: 'absent(r:b)'}]}\n---\n{name: b, rules: [{record: 'r:b', expr: 'r:a'}]}")
		defer s.stop()
		time.Sleep(5 * time.Minute)
		s.kill(0)
		time.Sleep(10 * time.Minute)
		s.startNode(0)
		time.Sleep(5 * time.Minute)
		s.checkHistory()
	})
}

func TestCatchUpContinuesWithoutStalledInput(t *testing.T) {
	const users = "{name: users, rules: [{record: derived, expr: base}]}"
	const base = "{name: base, rules: [{record: base, expr: input}]}"
	const both = users + "\n---\n" + base
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a")
		_, kill := w.run(both)
		time.Sleep(5 * time.Minute)
		kill()
		w.addPeer(report{Running: map[string]bool{settingsWith(t, base).Files[0].ID: true}})
		time.Sleep(20 * time.Minute)
		before := len(w.samples)
		_, kill = w.run(both)
		time.Sleep(10 * time.Minute)
		kill()
		if n := len(w.samples) - before; n < 5 {
			t.Errorf("%d evaluations after the wait ended", n)
		}
	})
}

func TestMovedRuleIsNotMarkedStale(t *testing.T) {
	const kept, moved = "{record: kept, expr: input}", "{record: moved, expr: input}"
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a")
		m, kill := w.run("{name: a, rules: [" + kept + ", " + moved + "]}")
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
			if bits == math.Float64bits(runner.StaleMarker) {
				t.Errorf("%s is a staleness marker", sample)
			}
		}
	})
}
