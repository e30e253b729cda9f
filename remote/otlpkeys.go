package remote

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/common/model"
	"github.com/prometheus/otlptranslator"
	promconfig "github.com/prometheus/prometheus/config"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/storage/remote/otlptranslator/prometheusremotewrite"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/pmetric"

	"herringbone/storage/series"
)

// This file builds the series keys of OTLP data points, with the same labels as Prometheus' converter.
//
// A series has the labels of its resource, scope, metric and data point. If two of them have the same name, the converter
// joins their values or prefers one, depending on where they come from. Only the common one for instance is repeated here
// (see buildPoint). Otherwise a method returns false if names collide or one is invalid, and the caller then uses the converter.
//
// A label with an empty value is left out of keys, but still collides, because it can make the converter delete another.

// The resource attributes that become job and instance.
const (
	serviceName      = "service.name"
	serviceNamespace = "service.namespace"
	serviceInstance  = "service.instance.id"
)

var identifyingAttributes = []string{serviceName, serviceNamespace, serviceInstance}

// otlpKeys builds the keys of one request. Call setResource, setScope, setMetric and setPoint in this order, and appendKey
// for each series of the data point.
type otlpKeys struct {
	config      *promconfig.OTLPConfig
	typeAndUnit bool
	labelNamer  otlptranslator.LabelNamer
	metricNamer otlptranslator.MetricNamer

	translations *translations
	bounds       [64]boundLabel // By bucket index, modulo. Consecutive data points usually have the same bounds.

	// Each list is sorted by name, and includes the one before it.
	resource, scope, metric, point []labels.Label
	added                          []labels.Label // Scratch: what one list adds to the one before it.
	text                           []labels.Label // Scratch: see asText.

	// Consecutive data points usually have the same attribute names. If hasLayout is set, point consists of layoutBase, which
	// equals metric, and of the attributes in layout. Only their values then need to be replaced.
	hasLayout  bool
	layout     []attributeLabel
	layoutBase []labels.Label
	// ownInstance is the index in point of the data point's own instance attribute, or -1.
	ownInstance int

	// encoded is the data point's key without the metric name and a bucket's le label, which belong at the two offsets.
	encoded         []byte
	nameAt, boundAt int
}

// attributeLabel is the label that an attribute of a data point becomes.
type attributeLabel struct {
	attribute, name string
	index           int // In otlpKeys.point.
}

// boundLabel is an encoded le label.
type boundLabel struct {
	bits    uint64 // Unlike the float, they tell 0 from -0.
	encoded []byte
}

func newOTLPKeys(config *promconfig.OTLPConfig, typeAndUnit bool, known *translations) *otlpKeys {
	allowUTF8 := !config.TranslationStrategy.ShouldEscape()
	return &otlpKeys{
		config:      config,
		typeAndUnit: typeAndUnit,
		labelNamer: otlptranslator.LabelNamer{
			UTF8Allowed:                 allowUTF8,
			UnderscoreLabelSanitization: config.LabelNameUnderscoreSanitization,
			PreserveMultipleUnderscores: config.LabelNamePreserveMultipleUnderscores,
		},
		metricNamer:  otlptranslator.MetricNamer{UTF8Allowed: allowUTF8, WithMetricSuffixes: config.TranslationStrategy.ShouldAddSuffixes()},
		translations: known,
	}
}

func (k *otlpKeys) setResource(attributes pcommon.Map) bool {
	k.added = k.added[:0]
	target := targetOf(attributes)
	k.addJobAndInstance(target)
	for name, v := range attributes.All() {
		if k.promotes(name, target) && !k.addAttribute(name, v.AsString()) {
			return false
		}
	}
	return mergeLabels(&k.resource, nil, k.added)
}

func (k *otlpKeys) promotes(attribute string, target otlpTarget) bool {
	if k.config.PromoteAllResourceAttributes {
		return !slices.Contains(k.config.IgnoreResourceAttributes, attribute)
	}
	if attribute == model.InstanceLabel { // See promotingInstance. An ID would overwrite it.
		return target.instance == ""
	}
	return slices.Contains(k.config.PromoteResourceAttributes, attribute)
}

func (k *otlpKeys) addJobAndInstance(target otlpTarget) {
	if target.job != "" {
		k.add(model.JobLabel, target.job)
	}
	if target.instance != "" {
		k.add(model.InstanceLabel, target.instance)
	}
}

// appendTargetInfo appends the key of a resource's target_info series, if it has one.
func (k *otlpKeys) appendTargetInfo(key []byte, resource pcommon.Map) (_ []byte, ok bool) {
	descriptive := resource.Len()
	for _, name := range identifyingAttributes {
		if _, ok := resource.Get(name); ok {
			descriptive--
		}
	}
	if descriptive == 0 && !k.config.KeepIdentifyingResourceAttributes {
		return key, true
	}
	k.added = k.added[:0]
	k.add(metricName, targetInfoMetadata.Metric)
	k.addJobAndInstance(targetOf(resource))
	if k.typeAndUnit {
		k.add(typeLabel, "")
	}
	for name, v := range resource.All() {
		isLabel := k.config.KeepIdentifyingResourceAttributes || !slices.Contains(identifyingAttributes, name)
		if isLabel && !k.addAttribute(name, v.AsString()) {
			return key, false
		}
	}
	k.hasLayout = false
	if !mergeLabels(&k.point, nil, k.added) {
		return key, false
	}
	if !slices.ContainsFunc(k.point, identifiesTarget) {
		return key, true
	}
	k.encodePoint()
	return append(key, k.encoded...), true
}

func identifiesTarget(l labels.Label) bool {
	return l.Value != "" && (l.Name == model.JobLabel || l.Name == model.InstanceLabel)
}

func (k *otlpKeys) setScope(sm pmetric.ScopeMetrics) bool {
	k.added = k.added[:0]
	if scope := sm.Scope(); k.promotesScope(scope) {
		k.add(scopeNameLabel, scope.Name())
		k.add(scopeVersionLabel, scope.Version())
		k.add("otel_scope_schema_url", sm.SchemaUrl())
		for name, v := range scope.Attributes().All() {
			if !k.addAttribute("otel_scope_"+name, v.AsString()) {
				return false
			}
		}
	}
	return mergeLabels(&k.scope, k.resource, k.added)
}

func (k *otlpKeys) promotesScope(scope pcommon.InstrumentationScope) bool {
	return k.config.PromoteScopeMetadata && scope.Name() != ""
}

// setMetric starts a gauge, a sum or an explicit histogram, and returns its metadata.
func (k *otlpKeys) setMetric(m pmetric.Metric) (_ series.Metadata, ok bool) {
	translated, ok := k.translateMetric(prometheusremotewrite.TranslatorMetricFromOtelMetric(m))
	if !ok {
		return series.Metadata{}, false
	}
	kind := prometheusType(m)
	k.added = k.added[:0]
	k.add(metricName, "")
	if k.typeAndUnit && kind != model.MetricTypeUnknown {
		k.add(typeLabel, string(kind))
	}
	if k.typeAndUnit && translated.unit != "" {
		namer := otlptranslator.UnitNamer{UTF8Allowed: k.metricNamer.UTF8Allowed}
		k.add(unitLabel, namer.Build(translated.unit)) // The converter also translates it twice.
	}
	if m.Type() == pmetric.MetricTypeHistogram {
		k.add(model.BucketLabel, "")
	}
	if !mergeLabels(&k.metric, k.scope, k.added) {
		return series.Metadata{}, false
	}
	k.hasLayout = k.hasLayout && slices.Equal(k.metric, k.layoutBase)
	return series.Metadata{Metric: translated.name, Type: string(kind), Help: m.Description(), Unit: translated.unit}, true
}

func (k *otlpKeys) translateMetric(m otlptranslator.Metric) (_ translatedMetric, ok bool) {
	if translated, ok := k.translations.metrics[m]; ok {
		return translated, true
	}
	name, err := k.metricNamer.Build(m)
	if err != nil || name == "" {
		return translatedMetric{}, false
	}
	translated := translatedMetric{name: name, countName: name + "_count", unit: new(otlptranslator.UnitNamer).Build(m.Unit)}
	remember(k.translations.metrics, m, translated, len(m.Name)+len(m.Unit))
	return translated, true
}

// prometheusType returns the type of a gauge, a sum or an explicit histogram. Prometheus has no type for deltas.
func prometheusType(m pmetric.Metric) model.MetricType {
	switch m.Type() {
	case pmetric.MetricTypeHistogram:
		if m.Histogram().AggregationTemporality() == pmetric.AggregationTemporalityDelta {
			return model.MetricTypeUnknown
		}
		return model.MetricTypeHistogram
	case pmetric.MetricTypeSum:
		if m.Sum().AggregationTemporality() == pmetric.AggregationTemporalityDelta {
			return model.MetricTypeUnknown
		}
		if m.Sum().IsMonotonic() {
			return model.MetricTypeCounter
		}
	}
	return model.MetricTypeGauge
}

// asText returns attributes as setPoint takes them. The result is valid until the next call.
func (k *otlpKeys) asText(attributes pcommon.Map) []labels.Label {
	k.text = k.text[:0]
	for name, v := range attributes.All() {
		k.text = append(k.text, labels.Label{Name: name, Value: v.AsString()})
	}
	return k.text
}

// setPoint takes attributes whose names are not translated yet.
func (k *otlpKeys) setPoint(attributes []labels.Label) bool {
	if !k.replaceValues(attributes) {
		k.hasLayout = k.buildPoint(attributes)
		if !k.hasLayout {
			return false
		}
	}
	if k.ownInstance >= 0 && k.point[k.ownInstance].Value == "" { // The resource's instance would apply after all.
		return false
	}
	k.encodePoint()
	return true
}

// replaceValues updates k.point, unless the attributes need another layout.
func (k *otlpKeys) replaceValues(attributes []labels.Label) bool {
	if !k.hasLayout || len(attributes) != len(k.layout) {
		return false
	}
	for i, a := range attributes {
		if a.Name != k.layout[i].attribute {
			return false
		}
		k.point[k.layout[i].index].Value = a.Value
	}
	return true
}

// buildPoint sets k.point and its layout.
//
// A data point's instance replaces the resource's, which has the same value: see otlpSender.exportClashes.
func (k *otlpKeys) buildPoint(attributes []labels.Label) bool {
	k.added, k.layout = k.added[:0], k.layout[:0]
	for _, a := range attributes {
		if !k.addAttribute(a.Name, a.Value) {
			return false
		}
		k.layout = append(k.layout, attributeLabel{attribute: a.Name, name: k.added[len(k.added)-1].Name})
	}
	base, hasInstance := k.metric, slices.ContainsFunc(k.added, isInstance)
	if hasInstance {
		base = slices.DeleteFunc(slices.Clone(base), isInstance)
	}
	if !mergeLabels(&k.point, base, k.added) {
		return false
	}
	k.ownInstance = -1
	if hasInstance {
		k.ownInstance = slices.IndexFunc(k.point, isInstance)
	}
	for i, l := range k.layout {
		k.layout[i].index, _ = slices.BinarySearchFunc(k.point, labels.Label{Name: l.name}, compareLabelNames)
	}
	k.layoutBase = append(k.layoutBase[:0], k.metric...)
	return true
}

func isInstance(l labels.Label) bool { return l.Name == model.InstanceLabel }

func (k *otlpKeys) encodePoint() {
	encoded := k.encoded[:0]
	for _, l := range k.point {
		switch {
		case l.Value != "":
			encoded = series.AppendKeyLabel(encoded, l.Name, l.Value)
		case l.Name == metricName: // It sorts before le, which only histograms have.
			k.nameAt, k.boundAt = len(encoded), len(encoded)
		case l.Name == model.BucketLabel:
			k.boundAt = len(encoded)
		}
	}
	k.encoded = encoded
}

// appendKey appends the key of one series of the data point. name and bound are encoded labels, and only buckets have a bound.
func (k *otlpKeys) appendKey(key, name, bound []byte) []byte {
	key = append(key, k.encoded[:k.nameAt]...)
	key = append(key, name...)
	key = append(key, k.encoded[k.nameAt:k.boundAt]...)
	key = append(key, bound...)
	return append(key, k.encoded[k.boundAt:]...)
}

// keySize returns the number of bytes that appendKey appends.
func (k *otlpKeys) keySize(name, bound []byte) int { return len(k.encoded) + len(name) + len(bound) }

// encodeBound returns the le label of a bucket, which is valid until the next call.
func (k *otlpKeys) encodeBound(bucket int, bound float64) []byte {
	cached := &k.bounds[bucket%len(k.bounds)]
	if bits := math.Float64bits(bound); cached.encoded == nil || cached.bits != bits {
		cached.bits = bits
		cached.encoded = series.AppendKeyLabel(cached.encoded[:0], model.BucketLabel, strconv.FormatFloat(bound, 'f', -1, 64))
	}
	return cached.encoded
}

func (k *otlpKeys) add(name, value string) {
	k.added = append(k.added, labels.Label{Name: name, Value: value})
}

func (k *otlpKeys) addAttribute(attribute, value string) bool {
	name, ok := k.translateAttribute(attribute)
	if ok {
		k.add(name, value)
	}
	return ok
}

func (k *otlpKeys) translateAttribute(attribute string) (name string, ok bool) {
	if name, ok := k.translations.labels[attribute]; ok {
		return name, true
	}
	attribute = strings.Clone(attribute) // It can refer to the body, and so can its translation.
	name, err := k.labelNamer.Build(attribute)
	if err != nil {
		return "", false
	}
	remember(k.translations.labels, attribute, name, len(attribute))
	return name, true
}

// mergeLabels sorts added, and sets dst to the sorted union of both lists. It returns false if a name occurs twice.
func mergeLabels(dst *[]labels.Label, sorted, added []labels.Label) bool {
	slices.SortFunc(added, compareLabelNames)
	merged := (*dst)[:0]
	for _, l := range added {
		for len(sorted) > 0 && sorted[0].Name <= l.Name {
			merged = append(merged, sorted[0])
			sorted = sorted[1:]
		}
		if len(merged) > 0 && merged[len(merged)-1].Name == l.Name {
			return false
		}
		merged = append(merged, l)
	}
	*dst = append(merged, sorted...)
	return true
}

func compareLabelNames(a, b labels.Label) int { return strings.Compare(a.Name, b.Name) }
