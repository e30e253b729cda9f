package rules

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"herringbone/rules/runner"
	"herringbone/rules/senders"
)

func TestRepairOutcomes(t *testing.T) {
	for _, c := range []struct {
		name, expr, want string
		disabled         bool
	}{
		{name: "plain rule", expr: "raw", want: runner.RepairCorrected},
		{name: "replaced pod", expr: "rollout", want: runner.RepairPartial},
		{name: "fixed time", expr: "raw @ 100", want: runner.RepairSkipped},
		{name: "turned off", expr: "raw", disabled: true, want: runner.RepairSkipped},
		{name: "too slow", expr: "slowrange", want: runner.RepairFailed},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := simulate(t, 1, "{name: g, align_evaluation_time_on_interval: true, rules: [{record: 'r:raw', expr: '"+c.expr+"'}]}")
				defer s.stop()
				settings := *s.nodes[0].settings.Load()
				settings.NoRepairs = c.disabled
				if err := s.nodes[0].Configure(settings); err != nil {
					t.Fatal(err)
				}
				time.Sleep(4 * time.Minute)
				s.setSpeed(0, "b")
				time.Sleep(270 * time.Second)
				s.setSpeed(100, "b")
				s.awaitRepair()
				time.Sleep(2 * senders.RepairEvery)
				for _, outcome := range []string{runner.RepairCorrected, runner.RepairPartial, runner.RepairSkipped, runner.RepairFailed} {
					want := 0.0
					if outcome == c.want {
						want = 1
					}
					if got := testutil.ToFloat64(s.nodes[0].env.Metrics.Repairs.WithLabelValues(outcome)); got != want {
						t.Errorf("%v repairs are %s, want %v", got, outcome, want)
					}
				}
			})
		})
	}
}
