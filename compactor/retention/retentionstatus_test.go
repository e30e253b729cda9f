package retention

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/storage/series"
)

func TestAChangeThatHidesDataIsReported(t *testing.T) {
	period := func(days time.Duration) func(*Options) {
		return func(o *Options) { o.DefaultKeep = days * plan.WholeDay }
	}
	rule := func(days time.Duration) func(*Options) {
		return func(o *Options) {
			o.Retention = []plan.RetentionRule{{Matchers: compacttest.Selector(t, "i", "0"), Keep: days * plan.WholeDay}}
		}
	}
	limit := func(bytes int64) func(*Options) {
		return func(o *Options) { o.SizeLimits = map[series.Tenant]int64{WholeStore: bytes} }
	}
	y := newTestNode(t, func(o *Options) { period(30)(o); rule(400)(o) })
	y.must(y.Expire(t.Context(), y.now))
	y.addDays("default", 40)
	for name, c := range map[string]struct {
		edit   func(*Options)
		hiding float64
	}{
		"a mistyped rule":             {rule(4), 1},
		"a shorter period":            {period(20), 1},
		"a limit below the usage":     {limit(4000), 1},
		"a rule that reaches no file": {rule(300), 0},
		"a limit with room":           {limit(40_000), 0},
		"a held change":               {period(2), 0},
		"a downsampling rule":         {func(o *Options) { o.Rules = []plan.Rule{{Tenant: "default", Resolution: 60_000}} }, 0},
	} {
		var log strings.Builder
		y.withPeriods(nil, period(30), rule(400), c.edit, func(o *Options) { o.Log = slog.New(slog.NewTextHandler(&log, nil)) })
		err := y.Expire(t.Context(), y.now)
		if got := y.metric("herringbone_compactor_retention_changes_hiding_data"); got != c.hiding || len(y.Status().Pending) != 1 {
			t.Errorf("%s: %v of the changes %+v hide data: %v", name, got, y.Status().Pending, err)
		}
		if strings.Contains(log.String(), `"0 B"`) {
			t.Errorf("%s: %s", name, &log)
		}
	}
}
