package spec

import (
	"strings"
	"unicode"

	"github.com/prometheus/common/model"
	"go.yaml.in/yaml/v3"
)

// YAMLString is quoted if it starts with white space. yaml.v3 would write such a multi-line string as a block scalar that
// it cannot read back.
type YAMLString string

// MarshalYAML implements yaml.Marshaler.
func (s YAMLString) MarshalYAML() (any, error) {
	if strings.IndexFunc(string(s), unicode.IsSpace) == 0 {
		return &yaml.Node{Kind: yaml.ScalarNode, Style: yaml.DoubleQuotedStyle, Value: string(s)}, nil
	}
	return string(s), nil
}

// YAMLGroup is RuleGroup with strings that are safe to encode.
type YAMLGroup struct {
	Name            YAMLString                `yaml:"name"`
	Interval        model.Duration            `yaml:"interval,omitempty"`
	QueryOffset     *model.Duration           `yaml:"query_offset,omitempty"`
	EvaluationDelay *model.Duration           `yaml:"evaluation_delay,omitempty"`
	Align           bool                      `yaml:"align_evaluation_time_on_interval,omitempty"`
	Limit           int                       `yaml:"limit,omitempty"`
	Rules           []yamlRule                `yaml:"rules"`
	Labels          map[YAMLString]YAMLString `yaml:"labels,omitempty"`
}

type yamlRule struct {
	Record        YAMLString                `yaml:"record,omitempty"`
	Alert         YAMLString                `yaml:"alert,omitempty"`
	Expr          YAMLString                `yaml:"expr"`
	For           model.Duration            `yaml:"for,omitempty"`
	KeepFiringFor model.Duration            `yaml:"keep_firing_for,omitempty"`
	Labels        map[YAMLString]YAMLString `yaml:"labels,omitempty"`
	Annotations   map[YAMLString]YAMLString `yaml:"annotations,omitempty"`
	Metadata      *yamlMetadata             `yaml:"metadata,omitempty"`
}

type yamlMetadata struct {
	Type model.MetricType `yaml:"type,omitempty"`
	Unit YAMLString       `yaml:"unit,omitempty"`
	Help YAMLString       `yaml:"help,omitempty"`
}

// Encodable returns a group in the form that is written as YAML.
func Encodable(g *RuleGroup) YAMLGroup {
	convert := func(m map[string]string) map[YAMLString]YAMLString {
		converted := make(map[YAMLString]YAMLString, len(m))
		for name, value := range m {
			converted[YAMLString(name)] = YAMLString(value)
		}
		return converted
	}
	out := YAMLGroup{Name: YAMLString(g.Name), Interval: g.Interval, QueryOffset: g.QueryOffset, Limit: g.Limit, Labels: convert(g.Labels)}
	out.EvaluationDelay, out.Align = g.EvaluationDelay, g.Align
	for _, r := range g.Rules {
		var metadata *yamlMetadata
		if m := r.Metadata; m != nil {
			metadata = &yamlMetadata{Type: m.Type, Unit: YAMLString(m.Unit), Help: YAMLString(m.Help)}
		}
		out.Rules = append(out.Rules, yamlRule{
			Record: YAMLString(r.Record), Alert: YAMLString(r.Alert), Expr: YAMLString(r.Expr), For: r.For, KeepFiringFor: r.KeepFiringFor,
			Labels: convert(r.Labels), Annotations: convert(r.Annotations), Metadata: metadata,
		})
	}
	return out
}
