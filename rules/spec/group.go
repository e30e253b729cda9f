package spec

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/rulefmt"
	"github.com/prometheus/prometheus/promql/parser"
	promrules "github.com/prometheus/prometheus/rules"
	"go.yaml.in/yaml/v3"

	"herringbone/internal/human"
	"herringbone/storage/queries"
	"herringbone/storage/series"
)

// RuleGroup is a Prometheus rule group with the fields that Mimir and Thanos add.
type RuleGroup struct {
	rulefmt.RuleGroup `yaml:",inline"`
	EvaluationDelay   *model.Duration `yaml:"evaluation_delay"` // An older name for query_offset.
	Align             bool            `yaml:"align_evaluation_time_on_interval"`
	// PartialResponseStrategy is ignored. It is not part of the stored definition, which earlier releases must be able to parse.
	PartialResponseStrategy string `yaml:"partial_response_strategy"`
}

type ruleFile struct{ Groups []RuleGroup }

// Group is a validated rule group. It is immutable.
type Group struct {
	RuleGroup
	Tenant    series.Tenant
	Namespace string // For a group from a file, the path.

	FromFile    bool
	ID          string
	Deletion    string // The tenant's entry in series.Deletions when the group was loaded. The group ends when that changes.
	definition  string // RuleGroup as YAML.
	Size        int64  // expandedSize, plus selectors and metered templates. Zero for a group from a file.
	ParsedRules []RuleDefinition
}

// AsSource attributes the queries under the returned context to the group.
func (g *Group) AsSource(ctx context.Context) context.Context {
	return queries.WithRuleGroup(ctx, g.Namespace, g.Name)
}

// RuleDefinition is a parsed rule.
type RuleDefinition struct {
	rulefmt.Rule
	expression
	Key           string        // Identifies the rule across edits of its group.
	LabelSet      labels.Labels // Including the group's.
	AnnotationSet labels.Labels
	Metered       map[string]string // Replacements for the templates of a rule that is not from a file.
}

// Name returns the name of the recorded metric or of the alert.
func (d *RuleDefinition) Name() string { return d.Record + d.Alert }

// Metrics returns the names of the metrics that the rule writes.
func (d *RuleDefinition) Metrics() []string {
	if d.Alert != "" {
		return []string{series.AlertsMetric, series.ForStateMetric}
	}
	return []string{d.Record}
}

// WithoutTypeAndUnit removes the labels that Prometheus reserves for metadata. Only a metadata block can set them.
func WithoutTypeAndUnit(ls labels.Labels) labels.Labels {
	if !ls.Has(model.MetricTypeLabel) && !ls.Has(model.MetricUnitLabel) {
		return ls
	}
	kept := ls.Map() // A labels.Builder would also drop empty values, with which a rule removes a label from its result.
	delete(kept, model.MetricTypeLabel)
	delete(kept, model.MetricUnitLabel)
	return labels.FromMap(kept)
}

// MatchFiles returns the paths that match the patterns. A pattern without wildcards is returned even if there is no such file.
func MatchFiles(patterns []string) ([]string, error) {
	var paths []string
	for _, pattern := range patterns {
		found, err := filepath.Glob(pattern)
		if err != nil {
			return nil, series.Errorf(series.ErrInvalid, "rule file pattern %q: %w", pattern, err)
		}
		if len(found) == 0 && !strings.ContainsAny(pattern, "*?[") {
			found = []string{pattern} // readFile reports why it cannot be read.
		}
		paths = append(paths, found...)
	}
	slices.Sort(paths)
	return slices.Compact(paths), nil
}

// File is a rule file that has been read, but not validated.
type File struct {
	Path string `json:"path"`
	Text []byte `json:"text"`
}

// ReadFiles reads the rule files that match the patterns.
func ReadFiles(patterns []string) ([]File, error) {
	paths, err := MatchFiles(patterns)
	if err != nil {
		return nil, err
	}
	files := make([]File, len(paths))
	for i, path := range paths {
		if files[i], err = readFile(path); err != nil {
			return nil, err
		}
	}
	return files, nil
}

func readFile(path string) (File, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return File{}, series.Errorf(series.ErrInvalid, "read rule file: %w", err)
	}
	return File{Path: path, Text: text}, nil
}

// ParseFiles returns the groups of all files, or none if any file is invalid.
func ParseFiles(files []File, tenant series.Tenant, p parser.Parser) ([]*Group, error) {
	var all []*Group
	for _, f := range files {
		groups, err := parseFile(f.Path, f.Text, tenant, p)
		if err != nil {
			return nil, err
		}
		all = append(all, groups...)
	}
	return all, nil
}

// LoadFile reads a Prometheus rule file. The error lists every invalid rule with its line.
func LoadFile(path string, tenant series.Tenant, p parser.Parser) ([]*Group, error) {
	f, err := readFile(path)
	if err != nil {
		return nil, err
	}
	return parseFile(path, f.Text, tenant, p)
}

func parseFile(path string, text []byte, tenant series.Tenant, p parser.Parser) ([]*Group, error) {
	var file ruleFile
	var nodes struct{ Groups []yaml.Node }
	if err := decode(text, &file, &nodes); err != nil {
		var manifest struct{ Kind string }
		if yaml.Unmarshal(text, &manifest) == nil && manifest.Kind == "PrometheusRule" {
			err = errors.New("this is a Kubernetes PrometheusRule, not a rule file: use the contents of its spec, for example the output of `yq .spec`")
		}
		return nil, series.Errorf(series.ErrInvalid, "%s: %w", path, err)
	}
	var groups []*Group
	var errs []error
	names := map[string]bool{}
	for _, node := range nodes.Groups {
		g := &Group{Tenant: tenant, Namespace: path, FromFile: true}
		problems := g.parse(&node, p)
		if names[g.Name] {
			problems = append(problems, fmt.Errorf("line %d: group name %q is repeated", node.Line, g.Name))
		}
		for _, err := range problems {
			errs = append(errs, fmt.Errorf("%s: %w", path, err))
		}
		names[g.Name], groups = true, append(groups, g)
	}
	if len(errs) > 0 {
		return nil, series.Errorf(series.ErrInvalid, "%w", errors.Join(errs...))
	}
	return groups, nil
}

var errTooLarge = fmt.Errorf("it is larger than %s after YAML aliases, group labels and regular expressions are expanded: split it, or simplify its rules", human.Bytes(MaxExpandedBytes))

// checkYAML rejects text that would be too expensive to decode. yaml.v3 expands aliases, compares all pairs of keys in a
// mapping, and formats an error for each pair that is equal.
func checkYAML(text []byte) error {
	var root yaml.Node
	if err := yaml.Unmarshal(text, &root); err != nil {
		return errors.New(human.YAML(err.Error()))
	}
	left := MaxExpandedBytes
	return checkNode(&root, 0, &left)
}

// checkNode checks n and its descendants, and subtracts their expanded size from left.
func checkNode(n *yaml.Node, depth int, left *int) error {
	switch *left -= labelOverhead/2 + len(n.Value); {
	case *left < 0:
		return errTooLarge
	case depth > maxYAMLDepth:
		return fmt.Errorf("line %d: the YAML is nested deeper than %d levels", n.Line, maxYAMLDepth)
	case n.Kind == yaml.AliasNode:
		return checkNode(n.Alias, depth+1, left)
	case n.Kind == yaml.MappingNode && len(n.Content) > 2*maxYAMLKeys:
		return fmt.Errorf("line %d: a block has more than %d keys", n.Line, maxYAMLKeys)
	}
	keys := map[string]bool{}
	for i, child := range n.Content {
		if n.Kind == yaml.MappingNode && i%2 == 0 {
			if keys[child.Value] {
				return fmt.Errorf("line %d: duplicate key %.60q", child.Line, child.Value)
			}
			keys[child.Value] = true
		}
		if err := checkNode(child, depth+1, left); err != nil {
			return err
		}
	}
	return nil
}

// ParseGroup parses a single group, as the API receives it and the catalog stores it.
func ParseGroup(text []byte, tenant series.Tenant, namespace string, p parser.Parser) (*Group, error) {
	g := &Group{Tenant: tenant, Namespace: namespace}
	var node yaml.Node
	var fields RuleGroup
	err := checkYAML(text)
	if err == nil {
		err = decode(text, &fields, &node)
	}
	g.Size = expandedSize(&fields)
	compiled := g.Size
	for i := 0; i < len(fields.Rules) && compiled <= MaxExpandedBytes; i++ {
		compiled += regexpGrowth(fields.Rules[i].Expr, MaxExpandedBytes)
	}
	if err == nil && compiled > MaxExpandedBytes {
		err = errTooLarge
	}
	if err == nil {
		err = errors.Join(g.parse(&node, p)...)
	}
	if err != nil {
		return nil, series.Errorf(series.ErrInvalid, "invalid rule group: %w", Shorten(err))
	}
	for _, d := range g.ParsedRules {
		for _, s := range d.Selectors {
			g.Size += matcherOverhead * int64(1+len(s.matchers))
		}
		for _, template := range d.Metered {
			g.Size += int64(len(template))
		}
	}
	return g, nil
}

// expandedSize is the size of a group's text if each rule is written out in full, plus a fixed amount for the group and
// for each rule and label.
func expandedSize(g *RuleGroup) int64 {
	size := func(m map[string]string) (n int) {
		for name, value := range m {
			n += labelOverhead + len(name) + len(value)
		}
		return n
	}
	total, shared := int64(groupOverhead), ruleOverhead+len(g.Name)+size(g.Labels)
	for _, r := range g.Rules {
		total += int64(shared + len(r.Record) + len(r.Alert) + len(r.Expr) + size(r.Labels) + size(r.Annotations))
		if m := r.Metadata; m != nil {
			total += int64(len(m.Type) + len(m.Unit) + len(m.Help))
		}
	}
	return total
}

// decode checks text against the fields of schema, and decodes it into nodes, which retain line numbers.
func decode(text []byte, schema, nodes any) error {
	d := yaml.NewDecoder(bytes.NewReader(text))
	d.KnownFields(true)
	if err := d.Decode(schema); err != nil && !errors.Is(err, io.EOF) {
		var root yaml.Node
		if yaml.Unmarshal(text, &root) == nil {
			err = locateDuration(&root, err)
		}
		return errors.New(human.YAML(err.Error()))
	}
	for {
		var next yaml.Node
		switch err := d.Decode(&next); {
		case errors.Is(err, io.EOF):
			return yaml.Unmarshal(text, nodes)
		case err != nil || len(next.Content) > 0 && next.Content[0].ShortTag() != "!!null":
			return errors.New("only one YAML document is allowed")
		}
	}
}

// locateDuration adds the line and the field to err if it is the error for an invalid duration, which has neither.
func locateDuration(n *yaml.Node, err error) error {
	for i, child := range n.Content {
		if n.Kind == yaml.MappingNode && i%2 == 1 {
			switch field := n.Content[i-1].Value; field {
			case "interval", "query_offset", "evaluation_delay", "for", "keep_firing_for":
				if problem := child.Decode(new(model.Duration)); problem != nil && problem.Error() == err.Error() {
					return fmt.Errorf("line %d: %s: %w", child.Line, field, err)
				}
			case "labels", "annotations":
				continue
			}
		}
		if located := locateDuration(child, err); errors.Is(errors.Unwrap(located), err) {
			return located
		}
	}
	return err
}

// parse fills in g from its YAML, and returns everything that is wrong with it.
func (g *Group) parse(node *yaml.Node, p parser.Parser) (errs []error) {
	var nodes struct{ Rules []yaml.Node }
	if err := errors.Join(node.Decode(&g.RuleGroup), node.Decode(&nodes)); err != nil {
		return []error{err}
	}
	if g.Name == "" {
		errs = append(errs, fmt.Errorf("line %d: the group has no name", max(node.Line, 1)))
	}
	if g.QueryOffset != nil && g.EvaluationDelay != nil && *g.QueryOffset != *g.EvaluationDelay {
		errs = append(errs, fmt.Errorf("line %d: group %.255q: query_offset and evaluation_delay differ: set only query_offset", node.Line, g.Name))
	}
	for name, value := range g.Labels {
		if !model.UTF8Validation.IsValidLabelName(name) || name == model.MetricNameLabel || !model.LabelValue(value).IsValid() {
			errs = append(errs, fmt.Errorf("line %d: group %.255q: invalid label %q", node.Line, g.Name, name))
		}
	}
	repeats := map[string]int{}
	for _, node := range nodes.Rules {
		d, problems := g.parseRule(&node, p)
		for _, err := range problems {
			errs = append(errs, fmt.Errorf("line %d: group %.255q, rule %.255q: %w", node.Line, g.Name, d.Name(), err))
		}
		if !g.FromFile && len(errs) >= maxProblems {
			return errs
		}
		repeats[d.Key]++
		d.Key = fmt.Sprint(d.Key, repeats[d.Key])
		g.ParsedRules = append(g.ParsedRules, d)
	}
	text, err := yaml.Marshal(Encodable(&g.RuleGroup))
	if err != nil {
		errs = append(errs, err)
	}
	source := "api"
	if g.FromFile {
		source = "file"
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%s\x00%s\x00%s\x00%s\x00", source, g.Tenant, g.Namespace, g.Name))
	g.ID, g.definition = hex.EncodeToString(sum[:16]), string(text)
	return errs
}

func (g *Group) parseRule(node *yaml.Node, p parser.Parser) (d RuleDefinition, errs []error) {
	err := node.Decode(&d.Rule)
	if err != nil {
		return d, []error{err}
	}
	d.LabelSet, d.AnnotationSet = promrules.FromMaps(g.Labels, d.Labels), labels.FromMap(d.Annotations)
	d.Key = d.Name() + d.LabelSet.String()
	d.LabelSet = WithoutTypeAndUnit(d.LabelSet)
	if !g.FromFile { // These limits also bound the cost of Validate.
		if len(d.Name()) > maxRuleNameBytes {
			return d, []error{fmt.Errorf("the name is longer than %d bytes", maxRuleNameBytes)}
		}
		if err := d.meterTemplates(); err != nil {
			return d, []error{err}
		}
	}
	parsed := &recordingParser{Parser: p}
	for _, problem := range d.Validate(rulefmt.RuleNode{}, model.UTF8Validation, parsed) {
		errs = append(errs, problem.Unwrap()) // Without the position, which Prometheus has only for some errors.
	}
	if len(errs) > 0 {
		return d, errs
	}
	d.expression = summarize(parsed.expr)
	if parsed.expr == rejectedExpr {
		d.expression = expression{Text: d.Expr, usesTime: true}
	}
	d.readsMore = d.readsMore || d.Alert != "" && strings.Contains(d.LabelSet.String()+d.AnnotationSet.String(), "query")
	if t := parsed.expr.Type(); t != parser.ValueTypeVector && t != parser.ValueTypeScalar {
		errs = append(errs, fmt.Errorf("the expression returns a %s, but must return an instant vector or a scalar", parser.DocumentedType(t)))
	}
	return d, errs
}

// WithDefinition returns another version of a group from a file, or g if the definition is invalid.
func (g *Group) WithDefinition(definition string) *Group {
	other := &Group{Tenant: g.Tenant, Namespace: g.Namespace, FromFile: true}
	var node yaml.Node
	if yaml.Unmarshal([]byte(definition), &node) != nil || len(other.parse(&node, StoredParser)) > 0 {
		return g
	}
	return other
}

// WithDeletion returns a copy of a group with another Deletion.
func (g *Group) WithDeletion(deletion string) *Group {
	own := *g
	own.Deletion = deletion
	return &own
}

// IgnoredSettings returns a warning for each file or namespace whose groups have a setting without effect.
func IgnoredSettings(groups ...*Group) (warnings []string) {
	for _, g := range groups {
		if g.PartialResponseStrategy != "" {
			warnings = append(warnings, g.Namespace+": partial_response_strategy is ignored, because rules never use partial results")
		}
	}
	return slices.Compact(warnings)
}

// Definition returns the group as YAML.
func (g *Group) Definition() string { return g.definition }

// Schedule says when a group is evaluated.
type Schedule struct {
	Interval time.Duration
	Phase    time.Duration // Of the slots within the interval.
	Offset   time.Duration // Between a slot and the time that it queries.
}

// Schedule returns the same slots that Prometheus uses for a group with this file and name.
func (g *Group) Schedule(s *Settings) Schedule {
	sc := Schedule{Interval: s.Interval, Offset: s.QueryOffset}
	if g.Interval != 0 {
		sc.Interval = time.Duration(g.Interval)
	}
	if offset := cmp.Or(g.QueryOffset, g.EvaluationDelay); offset != nil {
		sc.Offset = time.Duration(*offset)
	}
	if g.Align {
		return sc
	}
	file := g.Namespace
	if !g.FromFile { // Tenants often have the same groups.
		file = string(g.Tenant) + "/" + file
	}
	sc.Phase = time.Duration(labels.FromStrings("name", g.Name, "file", file).Hash() % uint64(sc.Interval))
	return sc
}

// AtOrBefore returns the last slot that is not after t.
func (s Schedule) AtOrBefore(t time.Time) time.Time {
	n := t.UnixNano() - int64(s.Phase)
	return time.Unix(0, n-n%int64(s.Interval)+int64(s.Phase)).UTC()
}

// After returns the first slot after t.
func (s Schedule) After(t time.Time) time.Time { return s.AtOrBefore(t).Add(s.Interval) }
