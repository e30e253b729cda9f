package promql

import (
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/parser"

	"herringbone/storage/budget"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// Limits on the selectors of one token or request: their length, and what repetitions in regular expressions add to it.
const (
	maxFilterBytes    = 16 << 10
	maxFilterExpanded = 64 << 10
)

// ParseFilter returns a filter for the series that match any of the selectors, none of which may be empty. Errors wrap series.ErrInvalid.
func ParseFilter(texts []string) (restrict.Filter, error) {
	if err := checkFilterSize(texts); err != nil {
		return restrict.Filter{}, err
	}
	selectors, expanded := make([][]*labels.Matcher, len(texts)), 0
	for i, text := range texts {
		countNodes(text, func(pattern string) {
			_, growth := budget.MeasurePattern(pattern)
			expanded += growth
		})
		if expanded > maxFilterExpanded {
			return restrict.Filter{}, series.Errorf(series.ErrInvalid, "the regular expressions in the label selectors are too large")
		}
		var err error
		if selectors[i], err = parser.NewParser(parser.Options{}).ParseMetricSelector(text); err != nil {
			return restrict.Filter{}, series.Errorf(series.ErrInvalid, `invalid label selector %.200q, expected the form {namespace="shop"}: %w`, text, err)
		}
		if len(selectors[i]) == 0 { // A proxy may have built it from an empty list of permissions.
			return restrict.Filter{}, series.Errorf(series.ErrInvalid, "label selectors must not be empty, because %.200q would allow all series; omit them if that is intended", text)
		}
	}
	return newFilter(selectors...)
}

func checkFilterSize(texts []string) error {
	if len(texts) > restrict.MaxSelectors || len(strings.Join(texts, "")) > maxFilterBytes {
		return series.Errorf(series.ErrInvalid, "at most %d label selectors with a total of %d bytes are allowed", restrict.MaxSelectors, maxFilterBytes)
	}
	return nil
}

func newFilter(selectors ...[]*labels.Matcher) (restrict.Filter, error) {
	for _, m := range slices.Concat(selectors...) {
		switch {
		case m.Name == "" || !utf8.ValidString(m.Name) || !utf8.ValidString(m.Value):
			return restrict.Filter{}, series.Errorf(series.ErrInvalid, "label matcher %.200q must have a label name and be valid UTF-8", m)
		case m.Name == "__tenant_id__":
			return restrict.Filter{}, series.Errorf(series.ErrInvalid, "access cannot be restricted by __tenant_id__, which is not a stored label")
		}
	}
	return restrict.New(selectors...), nil
}

// filterBytes returns the memory of the filter that NarrowFilter makes of the parameters.
func filterBytes(params url.Values) int64 {
	texts := slices.Concat(params["extra_filters[]"], params["extra_filters"])
	return (&boundedParser{length: maxFilterBytes}).parsedBytes(texts...)
}

// NarrowFilter applies the parameters of VictoriaMetrics to f: a series must also have every extra_label, and match at
// least one of the extra_filters[]. Errors wrap series.ErrInvalid.
func NarrowFilter(f restrict.Filter, params url.Values) (restrict.Filter, error) {
	for name := range params {
		if name != "extra_label" && strings.HasPrefix(name, "extra_label") || name != "extra_filters" && name != "extra_filters[]" && strings.HasPrefix(name, "extra_filter") {
			return f, series.Errorf(series.ErrInvalid, "unknown parameter %.100q: use extra_label or extra_filters[]", name)
		}
	}
	if err := checkFilterSize(params["extra_label"]); err != nil {
		return f, err
	}
	var matchers []*labels.Matcher
	for _, text := range params["extra_label"] {
		name, value, found := strings.Cut(text, "=")
		if !found {
			return f, series.Errorf(series.ErrInvalid, "extra_label %.100q must have the form name=value", text)
		}
		matchers = append(matchers, labels.MustNewMatcher(labels.MatchEqual, name, value))
	}
	required, err := newFilter(matchers)
	if err != nil {
		return f, err
	}
	alternatives, err := ParseFilter(slices.Concat(params["extra_filters[]"], params["extra_filters"]))
	if err != nil {
		return f, err
	}
	if f, err = f.And(required); err != nil {
		return f, err
	}
	return f.And(alternatives)
}
