package retention

import (
	"context"
	"errors"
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

func TestOnlyAHarmlessChangeExpiresNothing(t *testing.T) {
	period := func(o *Options) { o.DefaultKeep = 400 * plan.WholeDay }
	for name, c := range map[string]struct {
		edit     func(*Options)
		imported int // Days, after the change was classified.
		want     bool
	}{
		"a long period":    {edit: period, want: true},
		"a large limit":    {edit: func(o *Options) { o.SizeLimits = map[series.Tenant]int64{WholeStore: 1 << 30} }, want: true},
		"a short period":   {edit: func(o *Options) { o.DefaultKeep = 90 * plan.WholeDay }},
		"a later import":   {edit: period, imported: 500},
		"a selective rule": {edit: func(o *Options) { o.Retention = []plan.RetentionRule{jobRule("debug", 400*plan.WholeDay)} }},
		"downsampling":     {edit: func(o *Options) { o.Rules = []plan.Rule{{Tenant: "default", Resolution: 3_600_000, After: 1}} }},
		"a failed flush": {edit: func(o *Options) {
			period(o)
			o.Flush = func(context.Context) error { return errors.New("injected failure") }
		}},
	} {
		t.Run(name, func(t *testing.T) {
			y := nodeWithHistory(t, "default")
			y.withPeriods(nil, c.edit)
			if err := y.Expire(t.Context(), y.now); (err != nil) != (y.opts.Flush != nil) {
				t.Fatalf("the run returned %v", err)
			}
			if c.imported > 0 {
				y.add(y.on(c.imported, c.imported))
			}
			if p := y.Status().Pending; len(p) != 1 || p[0].ExpiresNothing != c.want {
				t.Errorf("the status has %+v", p)
			}
		})
	}
}

func TestRulesAreShownAsConfigured(t *testing.T) {
	s := settings{Size: 1 << 30, Rules: ruleList{
		{Matchers: compacttest.Selector(t, "job", "a"), Resolution: 300_000, After: series.DayMillis, KeepSamples: true},
		{Resolution: 3_600_000, After: 30 * series.DayMillis, DropFiner: true},
	}}
	want := "downsampling [{match: '" + s.Rules[0].Matchers.String() + "', resolution: 5m, after: 1d}, {resolution: 1h, after: 30d, keep_samples: false, keep_finer: false}]"
	if !strings.HasSuffix(s.String(), want) {
		t.Errorf("got %s, want %s", s, want)
	}
}
