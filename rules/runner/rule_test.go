package runner

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"

	"herringbone/storage/series"
)

// TestRetainedAlertsAreLimited evaluates rules that have a different alert every second.
func TestRetainedAlertsAreLimited(t *testing.T) {
	large := "annotations: {a: " + strings.Repeat("x", 1<<20) + "}"
	for _, c := range []struct {
		fields    string
		maxAlerts int64
		most      int
		fails     bool
	}{
		{"keep_firing_for: 10s", 3, 7, true},
		{"for: 0s", 3, 5, false},
		{"keep_firing_for: 1h, " + large, 0, 32, true},
		{large, 0, 34, false},
	} {
		s := settingsWith(t, "{name: g, rules: [{alert: A, expr: input, "+c.fields+"}]}")
		r, failed, recovered := newRule(&s.Files[0].ParsedRules[0]), false, false
		for i := range 50 {
			v := promql.Vector{{Metric: labels.FromStrings("id", fmt.Sprint(i))}}
			_, err := r.eval(t.Context(), &evaluation{Settings: &s, slot: time.Unix(int64(1e9+i), 0), maxAlerts: c.maxAlerts, query: constant(v)})
			failed, recovered = failed || err != nil, recovered || failed && err == nil
			if n := r.alerting.ActiveAlertsCount(); n > c.most {
				t.Fatalf("%.30s: the rule retains %d alerts", c.fields, n)
			}
		}
		if failed != c.fails || c.fails && c.maxAlerts > 0 && !recovered {
			t.Errorf("%.30s: failed %v, recovered %v", c.fields, failed, recovered)
		}
	}
}

// typedSeries is the result of a query for a series with type and unit labels.
func typedSeries() promql.Vector {
	return promql.Vector{{Metric: labels.FromStrings("__name__", "x", "__type__", "counter", "__unit__", "bytes", "id", "1")}}
}

func TestAlertsHaveNoTypeAndUnit(t *testing.T) {
	s := settingsWith(t, "{name: g, labels: {__unit__: seconds, id: ''}, rules: [{alert: A, expr: x, annotations: {a: '{{ $labels.__type__ }}'}}]}")
	r := newRule(&s.Files[0].ParsedRules[0])
	if _, err := r.eval(t.Context(), &evaluation{Settings: &s, slot: time.Unix(1e9, 0), query: constant(typedSeries()), yield: func() {}}); err != nil {
		t.Fatal(err)
	}
	alerts := r.save().Alerts
	if len(alerts) != 1 || alerts[0].Labels.String() != `{alertname="A"}` || alerts[0].Annotations.Get("a") != "counter" {
		t.Errorf("alerts: %v", alerts)
	}
}

func TestAlertsSavedWithTypeKeepTheirState(t *testing.T) {
	s := settingsWith(t, "{name: g, rules: [{alert: A, expr: x, for: 1h}]}")
	r, since := newRule(&s.Files[0].ParsedRules[0]), time.Unix(1e9, 0)
	saved := []SavedAlert{
		{Labels: labels.FromStrings("__type__", "counter", "alertname", "A", "id", "1"), ActiveAt: since},
		{Labels: labels.FromStrings("alertname", "A", "id", "1"), ActiveAt: since.Add(-2 * time.Hour), ResolvedAt: since},
	}
	if err := r.restore(t.Context(), saved); err != nil {
		t.Fatal(err)
	}
	if len(r.written) != 2 {
		t.Errorf("written series: %v", r.written)
	}
	for _, ls := range r.written {
		if !ls.Has("__type__") {
			t.Errorf("the staleness marker goes to %v, which was never written", ls)
		}
	}
	if _, err := r.eval(t.Context(), &evaluation{Settings: &s, slot: since.Add(time.Minute), query: constant(typedSeries())}); err != nil {
		t.Fatal(err)
	}
	if alerts := r.save().Alerts; len(alerts) != 1 || !alerts[0].ActiveAt.Equal(since) || !alerts[0].FiredAt.IsZero() {
		t.Errorf("want one alert that is pending since %v, got %v", since, alerts)
	}
}

func TestRecordingRuleMetadata(t *testing.T) {
	s := settingsWith(t, "{name: g, rules: [{record: r, expr: x, metadata: {type: gauge, unit: seconds, help: Text.}}]}")
	for withLabels, want := range map[bool]string{
		false: `{__name__="r", id="1"}`,
		true:  `{__name__="r", __type__="gauge", __unit__="seconds", id="1"}`,
	} {
		s.TypeAndUnitLabels = withLabels
		r, out := newRule(&s.Files[0].ParsedRules[0]), newOutput()
		samples, err := r.eval(t.Context(), &evaluation{Settings: &s, query: constant(typedSeries())})
		if err != nil || len(samples) != 1 || samples[0].Metric.String() != want {
			t.Errorf("recorded %v, want %s (%v)", samples, want, err)
		}
		out.add(r, samples, 1)
		out.add(r, samples, 2)
		if diff := cmp.Diff([]series.Metadata{{Metric: "r", Type: "gauge", Unit: "seconds", Help: "Text."}}, out.batch.Metadata); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
	}
}

func TestBackfillDetectsSelfReference(t *testing.T) {
	for expr, want := range map[string]bool{`b`: true, `{"b"}`: true, `{__name__="b"}`: true, `{__name__=~"b|c"}`: true, `{job="x"}`: true, `{"c"}`: false} {
		g := settingsWith(t, "{name: g, rules: [{record: b, expr: '"+expr+"'}]}").Files[0]
		if got := (&backfill{rule: newRule(&g.ParsedRules[0])}).needsInstantQueries(); got != want {
			t.Errorf("%s: got %v", expr, got)
		}
	}
}

func TestTenantLabelKeepsOriginalValue(t *testing.T) {
	for _, c := range [][2][]string{
		{{}, {"tenant", "t"}},
		{{"tenant", "x"}, {"tenant", "t", "exported_tenant", "x"}},
		{{"tenant", "x", "exported_tenant", "y"}, {"tenant", "t", "exported_tenant", "x", "exported_exported_tenant", "y"}},
	} {
		if got := withTenant(labels.FromStrings(c[0]...), "tenant", "t"); !labels.Equal(got, labels.FromStrings(c[1]...)) {
			t.Errorf("%v: got %v", c[0], got)
		}
	}
}
