package remote

import (
	"iter"
	"slices"

	"github.com/prometheus/otlptranslator"
	"github.com/prometheus/prometheus/storage/remote/otlptranslator/prometheusremotewrite"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/pmetric"

	"herringbone/storage/series"
)

// This file keeps apart the scopes of a resource that have the same series, such as two modules with a counter "errors". The
// scope whose name sorts first keeps the series. The data points of the others get the attribute otel_scope_name, so a series
// without such a conflict has the labels that Prometheus gives it. Among the versions of one scope, otel_scope_version does the same.
//
// It edits attributes before the conversion, because deltas are summed up by their final series.

const scopeNameLabel, scopeVersionLabel = "otel_scope_name", "otel_scope_version"

type scopeID struct{ name, version string }

func scopeIDOf(sm pmetric.ScopeMetrics) scopeID {
	return scopeID{sm.Scope().Name(), sm.Scope().Version()}
}

// scopedMetric is a metric of a filtered request.
type scopedMetric struct {
	pmetric.Metric
	resource pcommon.Map
	scope    scopeID
	plain    **plainMetric // Its place in the plainQueue of its resource.

	// contestedMetrics sets these.
	name         scopedName
	resourceHash string
}

// scopedPoint identifies the series of a data point, whatever its scope.
type scopedPoint struct {
	resource   string // See hashAttributes.
	metric     scopedName
	attributes uint64
}

// versionedPoint is a scopedPoint within one scope name. Its resource is one element of the request, because an equal one with
// another version is usually a replica that has been upgraded.
type versionedPoint struct {
	scopedPoint
	resource pcommon.Map
	scope    string
}

// scopedName is equal for the metrics whose series can be the same.
type scopedName struct{ name, kind, unit string }

// separateScopes adds scopeNameLabel and scopeVersionLabel where they are needed. plain has a queue for each resource.
func (c *otlpConversion) separateScopes(md pmetric.Metrics, plain []plainQueue) error {
	if c.settings.PromoteScopeMetadata || !hasSeveralScopes(md) {
		return nil
	}
	shared, err := c.sharedNames(md)
	if err != nil || len(shared) == 0 {
		return err
	}
	contested, err := c.contestedMetrics(md, plain, shared)
	if err != nil {
		return err
	}
	type claim struct {
		series     versionedPoint
		version    string
		attributes pcommon.Map
	}
	var claims []claim
	firstName, firstVersion := map[scopedPoint]string{}, map[versionedPoint]string{}
	for _, m := range contested {
		(*m.plain).restore(m.Metric) // The estimate of scanOTLP covers that.
		*m.plain = nil
		for attributes := range pointAttributes(m.Metric) {
			if err := c.decoder.charge(scopedPointBytes); err != nil {
				return err
			}
			id := versionedPoint{scopedPoint{m.resourceHash, m.name, c.hashLabels(attributes)}, m.resource, m.scope.name}
			keepFirst(firstName, id.scopedPoint, m.scope.name)
			keepFirst(firstVersion, id, m.scope.version)
			claims = append(claims, claim{id, m.scope.version, attributes})
		}
	}
	for _, p := range claims {
		labelUnlessFirst(p.attributes, scopeNameLabel, p.series.scope, firstName[p.series.scopedPoint])
		labelUnlessFirst(p.attributes, scopeVersionLabel, p.version, firstVersion[p.series])
	}
	return nil
}

// keepFirst sets a key to the value that sorts first.
func keepFirst[K comparable](first map[K]string, key K, value string) {
	if known, taken := first[key]; !taken || value < known {
		first[key] = value
	}
}

func labelUnlessFirst(attributes pcommon.Map, label, value, first string) {
	if value != first && attributeText(attributes, label) == "" {
		attributes.PutStr(label, value)
	}
}

// The memory for each metric of a request with several scopes, and for each data point of a contested metric.
const scopedMetricBytes, scopedPointBytes = 320, 1024

func hasSeveralScopes(md pmetric.Metrics) bool {
	var first scopeID
	seen := false
	for _, rm := range md.ResourceMetrics().All() {
		for _, sm := range rm.ScopeMetrics().All() {
			if !seen {
				first, seen = scopeIDOf(sm), true
			} else if scopeIDOf(sm) != first {
				return true
			}
		}
	}
	return false
}

// seenScopes has the scopes of the metrics of one request. Its memory is reused.
type seenScopes struct {
	bySentName map[string]sentMetric
	byName     map[string]scopeID
}

type sentMetric struct {
	otlptranslator.Metric
	scope scopeID
}

// add reports whether the metric has the first scope with its translated name.
func (s *seenScopes) add(m sentMetric, name string) bool {
	if s.byName == nil {
		s.bySentName, s.byName = map[string]sentMetric{}, map[string]scopeID{}
	}
	s.bySentName[m.Name] = m
	return !differs(s.byName, name, m.scope)
}

func (s *seenScopes) reset() {
	if len(s.bySentName)+len(s.byName) > maxCachedNames {
		*s = seenScopes{}
	}
	clear(s.bySentName)
	clear(s.byName)
}

// sharedNames returns the metric names that occur in several scopes of the request. Usually there are none.
func (c *otlpConversion) sharedNames(md pmetric.Metrics) (map[string]bool, error) {
	shared, seen := map[string]bool{}, &c.keys.translations.scopes
	defer seen.reset()
	for i, rm := range md.ResourceMetrics().All() {
		for _, sm := range rm.ScopeMetrics().All() {
			scope := scopeIDOf(sm)
			for _, m := range sm.Metrics().All() {
				sent := sentMetric{prometheusremotewrite.TranslatorMetricFromOtelMetric(m), scope}
				if i > 0 && seen.bySentName[sent.Name] == sent { // Most resources repeat an earlier one, and this saves the translation.
					continue
				}
				if err := c.decoder.charge(scopedMetricBytes); err != nil {
					return nil, err
				}
				if name := c.scopedName(m).name; !seen.add(sent, name) {
					shared[name] = true
				}
			}
		}
	}
	return shared, nil
}

// contestedMetrics returns the metrics with a shared name whose scopes belong to one resource. In the batch of a gateway, they
// mostly belong to different services, whose data points need not be looked at.
func (c *otlpConversion) contestedMetrics(md pmetric.Metrics, plain []plainQueue, shared map[string]bool) ([]scopedMetric, error) {
	type ofResource struct{ hash, name string }
	type ofScope struct {
		resource    pcommon.Map
		scope, name string
	}
	names, versions, isContested := map[ofResource]string{}, map[ofScope]string{}, map[ofResource]bool{}
	var candidates []scopedMetric
	for m := range scopedMetrics(md, plain) {
		m.name = c.scopedName(m.Metric)
		if !shared[m.name.name] {
			continue
		}
		if err := c.decoder.charge(2 * scopedMetricBytes); err != nil {
			return nil, err
		}
		if n := len(candidates); n > 0 && candidates[n-1].resource == m.resource {
			m.resourceHash = candidates[n-1].resourceHash
		} else {
			m.resourceHash = hashAttributes(m.resource)
		}
		candidates = append(candidates, m)
		id := ofResource{m.resourceHash, m.name.name}
		otherName := differs(names, id, m.scope.name)
		otherVersion := differs(versions, ofScope{m.resource, m.scope.name, m.name.name}, m.scope.version)
		if otherName || otherVersion {
			isContested[id] = true
		}
	}
	return slices.DeleteFunc(candidates, func(m scopedMetric) bool { return !isContested[ofResource{m.resourceHash, m.name.name}] }), nil
}

// differs reports whether a key has had another value. It remembers the first.
func differs[K, V comparable](first map[K]V, key K, value V) bool {
	known, seen := first[key]
	if !seen {
		first[key] = value
	}
	return seen && known != value
}

func scopedMetrics(md pmetric.Metrics, plain []plainQueue) iter.Seq[scopedMetric] {
	return func(yield func(scopedMetric) bool) {
		for i, rm := range md.ResourceMetrics().All() {
			queue := plain[i]
			for _, sm := range rm.ScopeMetrics().All() {
				for _, m := range sm.Metrics().All() {
					if !yield(scopedMetric{Metric: m, resource: rm.Resource().Attributes(), scope: scopeIDOf(sm), plain: &queue[0]}) {
						return
					}
					queue = queue[1:]
				}
			}
		}
	}
}

// scopedName names one series that all data points of a metric have. The others of a data point move with it.
func (c *otlpConversion) scopedName(m pmetric.Metric) scopedName {
	translated, _ := c.keys.translateMetric(prometheusremotewrite.TranslatorMetricFromOtelMetric(m))
	id := scopedName{name: translated.name}
	isClassicHistogram := m.Type() == pmetric.MetricTypeHistogram && !c.settings.ConvertHistogramsToNHCB
	if isClassicHistogram || m.Type() == pmetric.MetricTypeSummary {
		id.name = translated.countName
	}
	if c.settings.EnableTypeAndUnitLabels {
		id.kind, id.unit = string(prometheusType(m)), translated.unit
	}
	return id
}

// hashLabels hashes the labels that attributes become, in any order.
func (c *otlpConversion) hashLabels(attributes pcommon.Map) (sum uint64) {
	for attribute, v := range attributes.All() {
		name, _ := c.keys.translateAttribute(attribute) // The filter has checked it.
		if value := v.AsString(); value != "" {
			c.decoder.scratch = series.AppendKeyLabel(c.decoder.scratch[:0], name, value)
			sum += series.FirstOf(c.decoder.scratch)
		}
	}
	return sum
}

// pointAttributes yields the attributes of each data point of a metric.
func pointAttributes(m pmetric.Metric) iter.Seq[pcommon.Map] {
	switch m.Type() {
	case pmetric.MetricTypeGauge:
		return attributesOf(m.Gauge().DataPoints().All())
	case pmetric.MetricTypeSum:
		return attributesOf(m.Sum().DataPoints().All())
	case pmetric.MetricTypeHistogram:
		return attributesOf(m.Histogram().DataPoints().All())
	case pmetric.MetricTypeExponentialHistogram:
		return attributesOf(m.ExponentialHistogram().DataPoints().All())
	default: // The filter has removed metrics without a type.
		return attributesOf(m.Summary().DataPoints().All())
	}
}

func attributesOf[P interface{ Attributes() pcommon.Map }](points iter.Seq2[int, P]) iter.Seq[pcommon.Map] {
	return func(yield func(pcommon.Map) bool) {
		for _, p := range points {
			if !yield(p.Attributes()) {
				return
			}
		}
	}
}
