package remote

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/pmetric"
	"go.opentelemetry.io/collector/pdata/pmetric/pmetricotlp"

	"herringbone/internal/seed"
	"herringbone/storage/series"
)

// putAll adds attributes that are written as "name=value name=value".
func putAll(to pcommon.Map, attributes string) pcommon.Map {
	for attribute := range strings.FieldsSeq(attributes) {
		name, value, _ := strings.Cut(attribute, "=")
		to.PutStr(name, value)
	}
	return to
}

// The derived instance is stored data, so it must never change.
func TestDerivedInstanceIsStable(t *testing.T) {
	t.Parallel()
	rng, attributes := seed.Rand(t), []string{"service.name=checkout", "k8s.pod.name=checkout-1", "host.name=node-7", "telemetry.sdk.language=go"}
	for range 10 {
		rng.Shuffle(len(attributes), func(i, j int) { attributes[i], attributes[j] = attributes[j], attributes[i] })
		resource := putAll(pcommon.NewMap(), strings.Join(attributes, " "))
		resource.PutInt("process.pid", 42)
		deriveInstance(resource)
		if got, want := attributeText(resource, "instance"), "checkout-1/6860b449128b14f9"; got != want {
			t.Fatalf("%v: instance %q, want %q", attributes, got, want)
		}
	}
	if hashAttributes(putAll(pcommon.NewMap(), "ab=c")) == hashAttributes(putAll(pcommon.NewMap(), "a=bc")) {
		t.Error("the hash ignores where a name ends")
	}
}

func TestOTLPJobAndInstance(t *testing.T) {
	t.Parallel()
	hash := regexp.MustCompile(`/[0-9a-f]{16}"`)
	for name, c := range map[string]struct {
		resource, point, want string
		promoteAll            bool
	}{
		"an ID":              {resource: "service.name=s service.instance.id=1 host.name=h", want: `instance="1", job="s"`},
		"an ID and instance": {resource: "service.instance.id=1 instance=i", want: `instance="1"`},
		"a pod":              {resource: "service.name=s host.name=h container.name=c k8s.pod.name=p", want: `instance="p/HASH", job="s"`},
		"a container":        {resource: "host.name=h container.name=c k8s.pod.name=", want: `instance="c/HASH"`},
		"a host":             {resource: "k8s.node.name=n host.name=h", want: `instance="h/HASH"`},
		"a node":             {resource: "service.name=s k8s.node.name=n", want: `instance="n/HASH", job="s"`},
		"a process":          {resource: "service.name=s process.pid=1", want: `instance="s/HASH", job="s"`},
		"no name":            {resource: "os.type=linux", want: `instance="resource/HASH"`},
		"an empty ID":        {resource: "service.instance.id= host.name=h", want: `instance="h/HASH"`},
		"a long name":        {resource: "host.name=" + strings.Repeat("ü", 200), want: `instance="` + strings.Repeat("ü", 126) + `/HASH"`},
		"only the service":   {resource: "service.name=s service.namespace=n telemetry.sdk.name=o", want: `job="n/s"`},
		"its own instance":   {resource: "host.name=h instance=i", want: `instance="i"`},
		"all promoted":       {resource: "host.name=h", promoteAll: true, want: `host_name="h"`},

		"a point's instance":        {resource: "host.name=h", point: "instance=db", want: `exported_instance="db", instance="h/HASH"`},
		"two instances":             {resource: "instance=i", point: "instance=db", want: `exported_instance="db", instance="i"`},
		"only a point's instance":   {resource: "service.name=s", point: "instance=db", want: `instance="db", job="s"`},
		"a point's empty instance":  {resource: "host.name=h", point: "instance=", want: `instance="h/HASH"`},
		"a point's job":             {point: "job=email", want: `job="email"`},
		"both clash":                {resource: "service.name=s service.instance.id=1", point: "job=email instance=db", want: `exported_instance="db", exported_job="email", instance="1", job="s"`},
		"both are equal":            {resource: "service.name=s service.instance.id=1", point: "job=s instance=1", want: `instance="1", job="s"`},
		"the new name also clashes": {resource: "service.name=s", point: "job=a exported_job=b", want: `exported_exported_job="a", exported_job="b", job="s"`},
	} {
		for _, kind := range []pmetric.MetricType{pmetric.MetricTypeGauge, pmetric.MetricTypeExponentialHistogram} { // Both conversion paths.
			store, r := &sampleLog{}, newOTLPRequest()
			o := testOptions(store)
			o.OTLP.Config.PromoteAllResourceAttributes = c.promoteAll
			putAll(r.resource, c.resource)
			p := serviceMetric(r.metric("m"), kind)()
			p.SetTimestamp(fromNow(0))
			putAll(p.Attributes(), c.point)
			export(t, testHandler(t, o), r.Metrics, 0, "")
			if got := hash.ReplaceAllString(store.lines[0], `/HASH"`); !strings.HasPrefix(got, `{__name__="m", `+c.want+"}") {
				t.Errorf("%s, %v: stored %s, want %s", name, kind, got, c.want)
			}
		}
	}
}

// replicaMetrics returns one data point of every type and temporality.
func replicaMetrics(resource string) pmetric.Metrics {
	r := newOTLPRequest()
	putAll(r.resource, resource)
	for _, kind := range []pmetric.MetricType{pmetric.MetricTypeGauge, pmetric.MetricTypeSum, pmetric.MetricTypeHistogram, pmetric.MetricTypeExponentialHistogram} {
		serviceMetric(r.metric(kind.String()), kind)().SetTimestamp(fromNow(0))
	}
	r.metric("Summary").SetEmptySummary().DataPoints().AppendEmpty().SetTimestamp(fromNow(0))
	addPoint(r.deltas("Delta"), 0, 1).SetStartTimestamp(fromNow(-time.Minute))
	return r.Metrics
}

func TestOTLPReplicasGetOwnSeries(t *testing.T) {
	t.Parallel()
	for _, convertDelta := range []bool{false, true} {
		for _, way := range []string{"separate requests", "one request", "gRPC"} {
			store := &sampleLog{}
			o := testOptions(store)
			o.OTLP.ConvertDelta, o.OTLP.NativeDelta = convertDelta, !convertDelta
			h, first, second := testHandler(t, o), replicaMetrics("host.name=h process.pid=1"), replicaMetrics("host.name=h process.pid=2")
			if way == "separate requests" {
				export(t, h, second, 0, "")
			} else {
				second.ResourceMetrics().MoveAndAppendTo(first.ResourceMetrics())
			}
			if way != "gRPC" {
				export(t, h, first, 0, "")
			} else if _, err := pmetricotlp.NewGRPCClient(grpcClient(t, h)).Export(t.Context(), pmetricotlp.NewExportRequestFromMetrics(first)); err != nil {
				t.Fatal(err)
			}
			byInstance := map[string][]string{}
			for _, line := range store.lines {
				_, rest, _ := strings.Cut(line, `instance="`)
				instance, _, _ := strings.Cut(rest, `"`)
				name, _, _ := strings.Cut(strings.TrimPrefix(line, `{__name__="`), `"`)
				byInstance[instance] = append(byInstance[instance], name)
			}
			want := []string{"Gauge", "Sum_total", "Histogram_sum", "Histogram_count", "Histogram_bucket", "ExponentialHistogram", "Summary_sum", "Summary_count", "Delta", "target_info"}
			for instance, names := range byInstance {
				if names = slices.Compact(names); len(byInstance) != 2 || !slices.Equal(names, want) {
					t.Errorf("%s, converting deltas %t: %q is one of %d instances, and has %v", way, convertDelta, instance, len(byInstance), names)
				}
			}
			if len(byInstance) == 0 {
				t.Errorf("%s: nothing was stored", way)
			}
		}
	}
}

func TestOTLPChecksCumulativePointsWithoutID(t *testing.T) {
	t.Parallel()
	const cumulative = "[Sum_total 2 Histogram_sum 3 Histogram_count 3 Histogram_bucket 3 ExponentialHistogram 4 Summary_sum 5 Summary_count 5]"
	for resource, want := range map[string]string{"service.name=s": cumulative, "host.name=h": "[]", "service.name=s service.instance.id=1": "[]"} {
		for _, convertDelta := range []bool{false, true} {
			var checked []string
			o := testOptions(sinkFunc(func(b *series.Batch) (series.Written, error) {
				for _, e := range b.Entries {
					if e.CheckedPoint != 0 {
						checked = append(checked, fmt.Sprint(series.MetricOfKey(e.Key), " ", e.CheckedPoint))
					}
				}
				return series.Written{Samples: len(b.Samples), Histograms: len(b.Histograms)}, nil
			}))
			o.OTLP.ConvertDelta, o.OTLP.NativeDelta = convertDelta, !convertDelta
			export(t, testHandler(t, o), replicaMetrics(resource), 0, "")
			if got := fmt.Sprint(slices.Compact(checked)); got != want {
				t.Errorf("%s, converting deltas %t: checked %s, want %s", resource, convertDelta, got, want)
			}
		}
	}
}

func TestOnlySDKsHaveExactStarts(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		resource, scope string
		want            uint32
	}{
		{"service.name=s", "", 1},
		{"service.name=s telemetry.sdk.name=io.micrometer", "", 1 | series.ExactStart},
		{"service.name=s", "shop.receiver", 1 | series.ExactStart},
		{"service.name=s", "github.com/open-telemetry/opentelemetry-collector-contrib/receiver/mysqlreceiver", 0},
		{"service.name=s", "otelcol/redisreceiver", 0},
	} {
		conversion, r := testConversion(otlpOptionsOf(0)), newOTLPRequest()
		putAll(r.resource, c.resource)
		serviceMetric(r.inScope(c.scope).metric("m"), pmetric.MetricTypeSum)().SetTimestamp(fromNow(0))
		if err := conversion.convert(t.Context(), r.Metrics, nil); err != nil || conversion.decoder.batch.Entries[0].CheckedPoint != c.want {
			t.Errorf("%+v: %+v, %v", c, conversion.decoder.batch.Entries, err)
		}
	}
}

func TestDerivedInstanceIsNoAttributeOfTheSender(t *testing.T) {
	t.Parallel()
	c, r := testConversion(otlpOptionsOf(0)), newOTLPRequest()
	putMany(r.resource, maxAttributes)
	addPoint(r.gauge("g"), 0, 1)
	if err := c.convert(t.Context(), r.Metrics, nil); err != nil || c.rejectedPoints() > 0 {
		t.Fatalf("%v: %v", err, c.decoder.setAside.Rejected)
	}
	if instance, _, _ := series.FindLabel(c.decoder.batch.Entries[0].Key, "instance"); len(instance) == 0 {
		t.Error("a resource at the limit on attributes got no instance")
	}
}
