package spec

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"regexp/syntax"
	"strings"
	"text/template"
	"text/template/parse"

	"github.com/prometheus/prometheus/model/labels"
)

// A Go template can loop, recurse and double a string without bound, and cannot be cancelled. Templates from the API are
// therefore rewritten, so that every value that they compute is charged to a budget.

const (
	templateBudget = 4 << 20 // Bytes per expansion.
	valueCost      = 32      // In addition to the length of a string.
	frameCost      = 2 << 10 // The stack for a template call, and for each block around it.

	maxTemplateDepth = 100 // Of blocks and parentheses.

	maxPatternBytes = 4 << 10
	stepsPerByte    = 8 // The steps of a regular expression that cost as much as one byte.
)

var errTemplateBudget = errors.New("the template exceeds its limit of 4 MiB of intermediate results")

var errPrintfWidth = errors.New("the width and precision in a printf format must be constants below 1000")

// TemplateVariables precede every template.
const TemplateVariables = "{{$labels := .Labels}}{{$externalLabels := .ExternalLabels}}{{$externalURL := .ExternalURL}}{{$value := .Value}}"

// meterTemplates limits the cost of an alerting rule's templates. See meterTemplate.
func (d *RuleDefinition) meterTemplates() (err error) {
	d.Metered = map[string]string{}
	meter := func(l labels.Label) {
		if err == nil && d.Alert != "" && strings.Contains(l.Value, "{{") {
			if d.Metered[l.Value], err = meterTemplate(TemplateVariables + l.Value); err != nil {
				err = fmt.Errorf("label or annotation %.60q: %w", l.Name, err)
			}
		}
	}
	d.LabelSet.Range(meter)
	d.AnnotationSet.Range(meter)
	return err
}

// meterTemplate returns an equivalent template that calls the functions of a budget.
func meterTemplate(text string) (string, error) {
	if len(text) > len(TemplateVariables)+maxTemplateBytes {
		return "", fmt.Errorf("a template is longer than %d bytes", maxTemplateBytes)
	}
	root, trees := parse.New(""), map[string]*parse.Tree{}
	root.Mode = parse.SkipFuncCheck
	if _, err := root.Parse(text, "", "", trees); err != nil {
		return "", err
	}
	var b strings.Builder
	var m meter
	for name, tree := range trees {
		if name == "" {
			b.WriteString(m.list(tree.Root, 1))
		} else {
			fmt.Fprintf(&b, "{{define %q}}%s{{end}}", name, m.list(tree.Root, 1))
		}
	}
	return b.String(), m.err
}

// meter rewrites the nodes of a template.
type meter struct{ err error }

// tooDeep bounds the nesting, because each level copies the text of those below it.
func (m *meter) tooDeep(depth int) bool {
	if depth > maxTemplateDepth {
		m.err = fmt.Errorf("a template is nested deeper than %d levels", maxTemplateDepth)
	}
	return m.err != nil
}

func (m *meter) list(list *parse.ListNode, depth int) string {
	if m.tooDeep(depth) {
		return ""
	}
	var b strings.Builder
	b.WriteString(`{{charge ""}}`)
	branch := func(keyword string, n *parse.BranchNode) {
		fmt.Fprintf(&b, "{{%s %s}}%s", keyword, m.pipe(n.Pipe, depth), m.list(n.List, depth+1))
		if n.ElseList != nil {
			b.WriteString("{{else}}" + m.list(n.ElseList, depth+1))
		}
		b.WriteString("{{end}}")
	}
	for _, n := range list.Nodes {
		switch n := n.(type) {
		case *parse.TextNode:
			fmt.Fprintf(&b, "{{charge %q}}", n.Text)
		case *parse.ActionNode:
			b.WriteString("{{" + m.pipe(n.Pipe, depth) + "}}")
		case *parse.IfNode:
			branch("if", &n.BranchNode)
		case *parse.RangeNode:
			branch("range", &n.BranchNode)
		case *parse.WithNode:
			branch("with", &n.BranchNode)
		case *parse.TemplateNode:
			fmt.Fprintf(&b, "{{stack %d}}{{template %q %s}}{{stack -%[1]d}}", depth*frameCost, n.Name, m.pipe(n.Pipe, depth))
		default: // break and continue.
			b.WriteString(n.String())
		}
	}
	return b.String()
}

func (m *meter) pipe(p *parse.PipeNode, depth int) string {
	if p == nil || m.tooDeep(depth) {
		return ""
	}
	var variables, commands []string
	for _, v := range p.Decl {
		variables = append(variables, v.String())
	}
	for _, c := range p.Cmds {
		args := make([]string, len(c.Args))
		for i, arg := range c.Args {
			args[i] = m.argument(arg, i > 0, depth)
		}
		commands = append(commands, strings.Join(args, " "), "charge")
	}
	text := strings.Join(commands, " | ")
	switch {
	case p.IsAssign:
		return strings.Join(variables, ", ") + " = " + text
	case len(variables) > 0:
		return strings.Join(variables, ", ") + " := " + text
	}
	return text
}

func (m *meter) argument(n parse.Node, operand bool, depth int) (text string) {
	switch n := n.(type) {
	case *parse.PipeNode:
		return "(" + m.pipe(n, depth+1) + ")"
	case *parse.ChainNode:
		text = m.argument(n.Node, false, depth) + "." + strings.Join(n.Field, ".")
	case *parse.VariableNode, *parse.FieldNode, *parse.DotNode:
		text = n.String()
	case *parse.IdentifierNode:
		if n.Ident == "charge" || n.Ident == "stack" { // Only the rewritten template may call these.
			m.err = fmt.Errorf("template function %q is not defined", n.Ident)
		}
		return n.Ident
	default:
		return n.String() // A constant.
	}
	if operand {
		return "(charge " + text + ")"
	}
	return text
}

// MeteredFuncs returns the functions for one expansion of a metered template.
func MeteredFuncs(ctx context.Context) template.FuncMap { return (&budget{templateBudget}).funcs(ctx) }

// budget is what one expansion may still spend.
type budget struct{ left int }

// charge subtracts the size of a value, including what it refers to.
func (b *budget) charge(v reflect.Value) {
	if b.left -= valueCost; b.left < 0 {
		return
	}
	switch v.Kind() {
	case reflect.String:
		b.left -= v.Len()
	case reflect.Interface, reflect.Pointer:
		b.charge(v.Elem())
	case reflect.Slice:
		for i := range v.Len() {
			b.charge(v.Index(i))
		}
	case reflect.Map:
		for _, element := range v.Seq2() {
			b.charge(element)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				b.charge(v.Field(i))
			}
		}
	}
}

// plainFormat matches the start of a printf format, as long as it has only text and verbs that are certainly narrow.
var plainFormat = regexp.MustCompile(`^(?:[^%]|%%|%[-+# 0]*\d{0,3}(?:\.\d{0,3})?[a-zA-Z])*`)

// wideVerb matches a printf verb whose width or precision may be 1000 or more.
var wideVerb = regexp.MustCompile(`%[^a-zA-Z]*(\*|\d{4})`)

// programSize estimates the number of instructions that a regular expression compiles to.
func programSize(re *syntax.Regexp) int {
	n := 1 + len(re.Rune)
	for _, sub := range re.Sub {
		n += programSize(sub)
	}
	if re.Op == syntax.OpRepeat {
		n *= max(re.Min, re.Max, 1)
	}
	return n
}

// compile charges for compiling a pattern and for one search of text, and returns the cost of each further search.
func (b *budget) compile(pattern, text string) (re *regexp.Regexp, search int, err error) {
	if len(pattern) > maxPatternBytes {
		return nil, 0, fmt.Errorf("a regular expression is longer than %d bytes", maxPatternBytes)
	}
	if b.left -= classCost(pattern); b.left < 0 {
		return nil, 0, errTemplateBudget
	}
	tree, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil {
		return nil, 0, err
	}
	size := programSize(tree)
	search = 1 + size*(1+tree.MaxCap()/8)*len(text)/stepsPerByte // Each step may copy the positions of all groups.
	if b.left -= size*valueCost + search; b.left < 0 {
		return nil, 0, errTemplateBudget
	}
	re, err = regexp.Compile(pattern)
	return re, search, err
}

// funcs returns charge, and replacements for the functions whose cost can be much larger than their arguments.
func (b *budget) funcs(ctx context.Context) template.FuncMap {
	return template.FuncMap{
		"charge": func(v reflect.Value) (reflect.Value, error) {
			if b.charge(v); b.left < 0 {
				return v, errTemplateBudget
			}
			return v, ctx.Err()
		},
		"stack": func(n int) (string, error) { // A negative n returns the stack after a template call.
			if b.left -= n; b.left < 0 {
				return "", errTemplateBudget
			}
			return "", nil
		},
		"printf": func(format string, args ...any) (string, error) {
			size := budget{templateBudget}
			size.charge(reflect.ValueOf(args))
			if wideVerb.MatchString(format[len(plainFormat.FindString(format)):]) {
				return "", errPrintfWidth
			}
			if strings.Count(format, "%")*(1000+templateBudget-size.left) > b.left {
				return "", errTemplateBudget
			}
			return fmt.Sprintf(format, args...), nil
		},
		"match": func(pattern, text string) (bool, error) {
			re, _, err := b.compile(pattern, text)
			return err == nil && re.MatchString(text), err
		},
		"reReplaceAll": func(pattern, replacement, text string) (string, error) {
			re, search, err := b.compile(pattern, text)
			if err != nil {
				return "", err
			}
			// The search for each match may read the rest of the text.
			b.left -= search * len(re.FindAllStringIndex(text, b.left/search+1))
			if (len(text)+1)*(len(replacement)+1) > b.left {
				return "", errTemplateBudget
			}
			return re.ReplaceAllString(text, replacement), nil
		},
	}
}
