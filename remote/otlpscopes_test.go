package remote

import (
	"slices"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/collector/pdata/pmetric"

	"herringbone/storage/series"
)

// inScope returns a request that adds metrics to a new scope of the same resource.
func (r otlpRequest) inScope(name string) otlpRequest {
	sm := r.ResourceMetrics().At(0).ScopeMetrics().AppendEmpty()
	sm.Scope().SetName(name)
	return otlpRequest{r.Metrics, r.resource, sm.Metrics()}
}

func TestOTLPScopesKeepTheirValues(t *testing.T) {
	t.Parallel()
	add := func(r otlpRequest, name string, kind pmetric.MetricType, attributes string) {
		p := serviceMetric(r.metric(name), kind)()
		p.SetTimestamp(fromNow(0))
		putAll(p.Attributes(), attributes)
	}
	const gauge, sum, histogram = pmetric.MetricTypeGauge, pmetric.MetricTypeSum, pmetric.MetricTypeHistogram
	type metric struct {
		scope, name string
		kind        pmetric.MetricType
		attributes  string
	}
	for name, c := range map[string]struct {
		metrics []metric
		renamed string // Each series with a scope, as "metric scope", without repetitions.
	}{
		"one name":           {[]metric{{"b", "m", sum, "x=1"}, {"a", "m", sum, "x=1"}, {"c", "m", sum, "x=1"}}, "m_total b,m_total c"},
		"no scope name":      {[]metric{{"a", "m", gauge, ""}, {"", "m", gauge, ""}}, "m a"},
		"translated alike":   {[]metric{{"a", "m.n", sum, "x.y=1 z="}, {"b", "m_n_total", gauge, "x_y=1"}}, "m_n_total b"},
		"another order":      {[]metric{{"a", "m", gauge, "x=1 y=2"}, {"b", "m", gauge, "y=2 x=1"}}, "m b"},
		"whole histograms":   {[]metric{{"a", "m_count", gauge, ""}, {"b", "m", histogram, ""}}, "m_sum b,m_count b,m_bucket b"},
		"native histograms":  {[]metric{{"a", "m", pmetric.MetricTypeExponentialHistogram, ""}, {"b", "m", pmetric.MetricTypeExponentialHistogram, ""}}, "m b"},
		"other attributes":   {[]metric{{"a", "m", sum, "x=1 y=2"}, {"b", "m", sum, "x=2 y=1"}}, ""},
		"other series":       {[]metric{{"a", "m", gauge, ""}, {"b", "m", sum, ""}, {"c", "m", histogram, ""}}, ""},
		"one scope twice":    {[]metric{{"a", "m", gauge, ""}, {"a", "m", gauge, ""}, {"b", "n", gauge, ""}}, ""},
		"only some collide":  {[]metric{{"a", "m", gauge, "x=1"}, {"b", "m", gauge, "x=2"}, {"c", "m", gauge, "x=2"}}, "m c"},
		"the first is empty": {[]metric{{"a", "m", pmetric.MetricTypeEmpty, ""}, {"b", "m", gauge, ""}}, ""},
	} {
		for _, media := range []string{mediaType, jsonType} {
			for _, repeatsResource := range []bool{false, true} {
				r := newOTLPRequest()
				for _, m := range c.metrics {
					own := r
					if repeatsResource {
						own = newOTLPRequest()
					}
					putAll(own.resource, "service.name=s service.instance.id=1")
					if m.kind == pmetric.MetricTypeEmpty {
						own.inScope(m.scope).gauge(m.name)
					} else {
						add(own.inScope(m.scope), m.name, m.kind, m.attributes)
					}
					if repeatsResource {
						own.ResourceMetrics().MoveAndAppendTo(r.ResourceMetrics())
					}
				}
				var renamed []string
				h := testHandler(t, testOptions(sinkFunc(func(b *series.Batch) (series.Written, error) {
					for _, e := range b.Entries {
						if scope, _, to := series.FindLabel(e.Key, scopeNameLabel); to > 0 {
							renamed = append(renamed, series.MetricOfKey(e.Key)+" "+string(scope))
						}
					}
					return series.Written{Samples: len(b.Samples), Histograms: len(b.Histograms)}, nil
				})))
				w := sendTo(h, otlpPath, media, "", marshalOTLP(t, r.Metrics, media))
				if got := strings.Join(slices.Compact(renamed), ","); w.Code != 200 || got != c.renamed {
					t.Errorf("%s, %s, repeated resource %t: status %d, renamed %q, want %q", name, media, repeatsResource, w.Code, got, c.renamed)
				}
			}
		}
	}
}

func TestOTLPScopesOfOtherSendersDoNotCollide(t *testing.T) {
	t.Parallel()
	store, first, second := &sampleLog{}, newOTLPRequest(), newOTLPRequest()
	putAll(first.resource, "service.instance.id=1")
	putAll(second.resource, "service.instance.id=2")
	addPoint(first.inScope("a").gauge("m"), 0, 1)
	addPoint(second.inScope("b").gauge("m"), 0, 2)
	second.ResourceMetrics().MoveAndAppendTo(first.ResourceMetrics())
	export(t, testHandler(t, testOptions(store)), first.Metrics, 0, "")
	wantLines(t, store.lines, `{__name__="m", instance="1"} 0 1`, `{__name__="m", instance="2"} 0 2`)
}

// The services behind a gateway use different libraries and versions. Their data points must stay on the fast path.
func TestOTLPScopesOfOtherSendersAreNotContested(t *testing.T) {
	t.Parallel()
	md := pmetric.NewMetrics()
	for _, scope := range []scopeID{{"a", "1"}, {"a", "2"}, {"b", "1"}} {
		r := newOTLPRequest()
		r.resource.PutStr("service.name", scope.name)
		addPoint(r.gauge("m"), 0, 1)
		own := r.ResourceMetrics().At(0).ScopeMetrics().At(0).Scope()
		own.SetName(scope.name)
		own.SetVersion(scope.version)
		r.ResourceMetrics().MoveAndAppendTo(md.ResourceMetrics())
	}
	contested, err := testConversion(otlpOptionsOf(0)).contestedMetrics(md, []plainQueue{{nil}, {nil}, {nil}}, map[string]bool{"m": true})
	if err != nil || len(contested) > 0 {
		t.Errorf("%d metrics are contested, error %v", len(contested), err)
	}
}

// An idle scope sends no deltas, so two scopes collide only in some requests.
func TestOTLPDeltasOfTwoScopesAddUp(t *testing.T) {
	t.Parallel()
	store := &sampleLog{}
	o := testOptions(store)
	o.OTLP.ConvertDelta = true
	h, both, one := testHandler(t, o), newOTLPRequest(), newOTLPRequest()
	addPoint(both.inScope("a").deltas("m"), -time.Second, 100)
	addPoint(both.inScope("b").deltas("m"), -time.Second, 5)
	addPoint(one.inScope("b").deltas("m"), 0, 7)
	export(t, h, both.Metrics, 0, "")
	export(t, h, one.Metrics, 0, "")
	wantLines(t, store.lines, `{__name__="m"} -1000 100`, `{__name__="m", otel_scope_name="b"} -1000 5`, `{__name__="m"} 0 107`)
}

func TestOTLPScopeVersionsKeepTheirValues(t *testing.T) {
	t.Parallel()
	store, r, upgraded := &sampleLog{}, newOTLPRequest(), newOTLPRequest()
	add := func(r otlpRequest, name, version string, v float64) {
		addPoint(r.inScope(name).gauge("m"), 0, v)
		scopes := r.ResourceMetrics().At(0).ScopeMetrics()
		scopes.At(scopes.Len() - 1).Scope().SetVersion(version)
	}
	add(r, "a", "2", 1)
	add(r, "a", "1", 2)
	add(r, "b", "3", 3)
	add(upgraded, "a", "4", 4)
	upgraded.ResourceMetrics().MoveAndAppendTo(r.ResourceMetrics())
	export(t, testHandler(t, testOptions(store)), r.Metrics, 0, "")
	wantLines(t, store.lines, `{__name__="m", otel_scope_version="2"} 0 1`, `{__name__="m"} 0 2`, `{__name__="m", otel_scope_name="b"} 0 3`, `{__name__="m"} 0 4`)
}

func TestOTLPReportsOverwrittenPoints(t *testing.T) {
	t.Parallel()
	h := testHandler(t, testOptions(sinkFunc(func(b *series.Batch) (series.Written, error) {
		return series.Written{Samples: len(b.Samples), Repeated: true}, nil
	})))
	for second, rejected := range map[float64]int{1: 0, 2: 1} {
		r := newOTLPRequest()
		addPoint(r.inScope("a").gauge("m"), 0, 1)
		addPoint(r.inScope("a").gauge("m"), 0, second)
		export(t, h, r.Metrics, rejected, strings.Repeat("two values for one timestamp", rejected))
	}
}
