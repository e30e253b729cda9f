package remote

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/prometheus/common/model"
	promconfig "github.com/prometheus/prometheus/config"
	"github.com/prometheus/prometheus/model/labels"
	"go.opentelemetry.io/collector/pdata/pcommon"
)

// This file has two departures from Prometheus' translation, for inputs that it would merge into one series: resources
// without an ID, and data points with their own job or instance. Both edit attributes before the conversion, so the direct
// path and the converter see the same request.

// otlpTarget has the labels that a resource's identifying attributes become. An empty one is not set.
type otlpTarget struct{ job, instance string }

func targetOf(resource pcommon.Map) otlpTarget {
	t := otlpTarget{instance: attributeText(resource, serviceInstance)}
	if name, ok := resource.Get(serviceName); ok {
		t.job = name.AsString()
		if namespace, ok := resource.Get(serviceNamespace); ok {
			t.job = namespace.AsString() + "/" + t.job
		}
	}
	return t
}

// attributeText returns the value of an attribute, or "" if it is missing.
func attributeText(attributes pcommon.Map, name string) string {
	if v, ok := attributes.Get(name); ok {
		return v.AsString()
	}
	return ""
}

// otlpSender has the job and instance of all series of a resource. Without an ID, instance is the resource's attribute of that name.
type otlpSender struct {
	job, instance string
	// mayBeReplica: it has a service name, but no ID. Collectors that poll one database have neither, and rightly share a series.
	mayBeReplica bool
	isSDK        bool // It says that it is one.
}

func senderOf(resource pcommon.Map) otlpSender {
	t := targetOf(resource)
	if t.instance != "" {
		return otlpSender{job: t.job, instance: t.instance}
	}
	return otlpSender{
		job: t.job, instance: attributeText(resource, model.InstanceLabel),
		mayBeReplica: attributeText(resource, serviceName) != "", isSDK: attributeText(resource, "telemetry.sdk.name") != "",
	}
}

// startKind says what the start timestamps of a scope's cumulative points tell about their process.
type startKind uint8

const (
	ignoredStart     startKind = iota
	approximateStart           // See head.StartTolerance.
	exactStart                 // See series.ExactStart.
)

// startKind relies on SDKs keeping the start of a series fixed, and on their API requiring a name for each scope. The receivers of a
// Collector are not processes that count: they poll one, and can derive its start from an uptime and the time of a slow response.
func (s otlpSender) startKind(scope string) startKind {
	isFromCollector := strings.Contains(scope, "opentelemetry-collector") || strings.HasPrefix(scope, "otelcol/")
	switch {
	case !s.mayBeReplica, isFromCollector && strings.Contains(scope, "receiver"):
		return ignoredStart
	case s.isSDK, scope != "":
		return exactStart
	}
	return approximateStart
}

// exportClashes renames the attributes of a data point that clash with the sender's labels, as a scrape does. Keeping only one
// of the two values would merge either the points of a sender, or the senders.
func (s otlpSender) exportClashes(point pcommon.Map) {
	exportClash(point, model.JobLabel, s.job)
	exportClash(point, model.InstanceLabel, s.instance)
}

func exportClash(point pcommon.Map, name, targetValue string) {
	if targetValue == "" {
		return
	}
	own := attributeText(point, name)
	if own == "" || own == targetValue {
		return
	}
	point.RemoveIf(func(attribute string, _ pcommon.Value) bool { return attribute == name }) // A sender can repeat a name.
	exported := model.ExportedLabelPrefix + name
	for attributeText(point, exported) != "" {
		exported = model.ExportedLabelPrefix + exported
	}
	point.PutStr(exported, own)
}

// deriveInstance gives a resource without an ID the attribute instance, with the value NAME/HASH. The value is stored data: if
// its form changes, all such senders start new series.
func deriveInstance(resource pcommon.Map) {
	if attributeText(resource, serviceInstance) != "" || attributeText(resource, model.InstanceLabel) != "" || !describesSender(resource) {
		return
	}
	resource.PutStr(model.InstanceLabel, senderName(resource)+"/"+hashAttributes(resource))
}

// describesSender reports whether a resource has an attribute that can differ between the replicas of a service. An ID does
// not count, because it is empty if it is present at all.
func describesSender(resource pcommon.Map) bool {
	for name := range resource.All() {
		if !slices.Contains(identifyingAttributes, name) && !strings.HasPrefix(name, "telemetry.sdk.") {
			return true
		}
	}
	return false
}

// maxSenderName is the length of the longest DNS name. A longer attribute must not put all series over a limit on labels.
const maxSenderName = 253

// senderName returns the readable part of a derived instance.
func senderName(resource pcommon.Map) string {
	for _, attribute := range [...]string{"k8s.pod.name", "container.name", "host.name", "k8s.node.name", serviceName} {
		name := attributeText(resource, attribute)
		if name = strings.ToValidUTF8(name[:min(len(name), maxSenderName)], ""); name != "" {
			return name
		}
	}
	return "resource"
}

// hashAttributes returns 16 hexadecimal digits that do not depend on the order of the attributes.
func hashAttributes(attributes pcommon.Map) string {
	sorted := make([]labels.Label, 0, 32) // Most resources fit on the stack, and so does their text.
	for name, v := range attributes.All() {
		sorted = append(sorted, labels.Label{Name: name, Value: v.AsString()})
	}
	slices.SortFunc(sorted, func(a, b labels.Label) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.Value, b.Value))
	})
	text := make([]byte, 0, 1024)
	for _, l := range sorted {
		text = append(binary.AppendUvarint(text, uint64(len(l.Name))), l.Name...)
		text = append(binary.AppendUvarint(text, uint64(len(l.Value))), l.Value...)
	}
	return hex.EncodeToString(binary.BigEndian.AppendUint64(text[:0], xxhash.Sum64(text)))
}

// promotingInstance returns settings that also promote the resource attribute instance.
func promotingInstance(c promconfig.OTLPConfig) promconfig.OTLPConfig {
	c.PromoteResourceAttributes = append(slices.Clip(c.PromoteResourceAttributes), model.InstanceLabel)
	return c
}
