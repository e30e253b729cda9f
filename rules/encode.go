package rules

import (
	"strings"
	"unicode"

	"github.com/prometheus/common/model"
	"go.yaml.in/yaml/v3"
)

// yamlString is quoted if it starts with white space. yaml.v3 would write such a multi-line string as a block scalar that
// it cannot read back.
type yamlString string

// MarshalYAML implements yaml.Marshaler.
func (s yamlString) MarshalYAML() (any, error) {
	if strings.IndexFunc(string(s), unicode.IsSpace) == 0 {
		return &yaml.Node{Kind: yaml.ScalarNode, Style: yaml.DoubleQuotedStyle, Value: string(s)}, nil
	}
	return string(s), nil
}

// yamlGroup is RuleGroup with strings that are safe to encode.
type yamlGroup struct {
	Name            yamlString                `yaml:"name"`
	Interval        model.Duration            `yaml:"interval,omitempty"`
	QueryOffset     *model.Duration           `yaml:"query_offset,omitempty"`
	EvaluationDelay *model.Duration           `yaml:"evaluation_delay,omitempty"`
	Align           bool                      `yaml:"align_evaluation_time_on_interval,omitempty"`
	Limit           int                       `yaml:"limit,omitempty"`
	Rules           []yamlRule                `yaml:"rules"`
	Labels          map[yamlString]yamlString `yaml:"labels,omitempty"`
}

type yamlRule struct {
	Record        yamlString                `yaml:"record,omitempty"`
	Alert         yamlString                `yaml:"alert,omitempty"`
	Expr          yamlString                `yaml:"expr"`
	For           model.Duration            `yaml:"for,omitempty"`
	KeepFiringFor model.Duration            `yaml:"keep_firing_for,omitempty"`
	Labels        map[yamlString]yamlString `yaml:"labels,omitempty"`
	Annotations   map[yamlString]yamlString `yaml:"annotations,omitempty"`
	Metadata      *yamlMetadata             `yaml:"metadata,omitempty"`
}

type yamlMetadata struct {
	Type model.MetricType `yaml:"type,omitempty"`
	Unit yamlString       `yaml:"unit,omitempty"`
	Help yamlString       `yaml:"help,omitempty"`
}

func encodable(g *RuleGroup) yamlGroup {
	convert := func(m map[string]string) map[yamlString]yamlString {
		converted := make(map[yamlString]yamlString, len(m))
		for name, value := range m {
			converted[yamlString(name)] = yamlString(value)
		}
		return converted
	}
	out := yamlGroup{Name: yamlString(g.Name), Interval: g.Interval, QueryOffset: g.QueryOffset, Limit: g.Limit, Labels: convert(g.Labels)}
	out.EvaluationDelay, out.Align = g.EvaluationDelay, g.Align
	for _, r := range g.Rules {
		var metadata *yamlMetadata
		if m := r.Metadata; m != nil {
			metadata = &yamlMetadata{Type: m.Type, Unit: yamlString(m.Unit), Help: yamlString(m.Help)}
		}
		out.Rules = append(out.Rules, yamlRule{
			Record: yamlString(r.Record), Alert: yamlString(r.Alert), Expr: yamlString(r.Expr), For: r.For, KeepFiringFor: r.KeepFiringFor,
			Labels: convert(r.Labels), Annotations: convert(r.Annotations), Metadata: metadata,
		})
	}
	return out
}
