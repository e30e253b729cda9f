package config

import (
	_ "embed"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"reflect"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"
)

// configKeysSource is where the meanings of the keys are read from: the comments of their
// fields, which have space for a sentence, unlike struct tags.
//
//go:embed keys.go
var configKeysSource string

// configKey is one key of the configuration file as its documentation shows it.
type configKey struct {
	path     string // With dots; [] for an element of a list, <tenant> for a map's.
	depth    int    // 0 for a section.
	kind     string // The type in a reader's words.
	fallback string // The default as the file would say it; "" if there is none.
	meaning  string
	rare     bool // An advanced key.
}

// configKeys lists every key of the file in the order of its declaration. The
// meanings are the comments of source; the error names the keys without one.
func configKeys(source string) ([]configKey, error) {
	meanings, err := fieldComments(source)
	if err != nil {
		return nil, err
	}
	w := keyWalk{meanings: meanings}
	w.fields(configKey{depth: -1}, "", reflect.ValueOf(Default()), true)
	return w.keys, errors.Join(w.missing...)
}

// fieldComments returns the comments above the fields of all structs in a Go
// file, by Type.Field.
func fieldComments(source string) (map[string]string, error) {
	file, err := parser.ParseFile(token.NewFileSet(), "keys.go", source, parser.ParseComments)
	if err != nil {
		return nil, fmt.Errorf("read comments of the configuration keys: %w", err)
	}
	out := map[string]string{}
	ast.Inspect(file, func(n ast.Node) bool {
		decl, ok := n.(*ast.TypeSpec)
		if !ok {
			return true
		}
		st, ok := decl.Type.(*ast.StructType)
		if !ok {
			return false
		}
		for _, f := range st.Fields.List {
			for _, name := range f.Names {
				out[decl.Name.Name+"."+name.Name] = strings.Join(strings.Fields(f.Doc.Text()), " ")
			}
		}
		return false
	})
	return out, nil
}

// keyWalk collects the keys of a configuration.
type keyWalk struct {
	meanings map[string]string
	keys     []configKey
	missing  []error
}

// fields adds the keys of a struct, which is what the key of stands for. An element of a list or
// map has no defaults.
func (w *keyWalk) fields(of configKey, prefix string, v reflect.Value, defaults bool) {
	for i := range v.NumField() {
		f := v.Type().Field(i)
		name, _, _ := strings.Cut(f.Tag.Get("yaml"), ",")
		if name == "" || name == "-" {
			w.missing = append(w.missing, fmt.Errorf("%s.%s has no yaml key", v.Type().Name(), f.Name))
			continue
		}
		k := configKey{path: prefix + name, depth: of.depth + 1, kind: kindName(f.Type), rare: of.rare || f.Tag.Get("rare") == "yes"}
		k.meaning = w.meanings[v.Type().Name()+"."+f.Name]
		if k.meaning == "" {
			w.missing = append(w.missing, fmt.Errorf("configuration key %s has no description: add a comment to the field %s of %s in adapter/config/keys.go", k.path, f.Name, v.Type().Name()))
		}
		if needsRestart(f) {
			k.meaning += " Changes require a restart."
		}
		if defaults {
			k.fallback = defaultText(v.Field(i))
		}
		w.keys = append(w.keys, k)
		w.below(k, v.Field(i), defaults)
	}
}

// below adds the keys inside a section, or inside the elements of a list or map.
func (w *keyWalk) below(k configKey, v reflect.Value, defaults bool) {
	t := v.Type()
	switch t.Kind() {
	case reflect.Struct:
		w.fields(k, k.path+".", v, defaults)
	case reflect.Slice:
		if t.Elem().Kind() == reflect.Struct {
			w.fields(k, k.path+"[].", reflect.New(t.Elem()).Elem(), false)
		}
	case reflect.Map:
		if t.Elem().Kind() != reflect.Slice || t.Elem().Elem().Kind() != reflect.Struct {
			return
		}
		w.fields(k, k.path+".<tenant>[].", reflect.New(t.Elem().Elem()).Elem(), false)
	}
}

// kindName names a type for somebody who writes the file.
func kindName(t reflect.Type) string {
	switch t {
	case reflect.TypeFor[Duration]():
		return "duration"
	case reflect.TypeFor[Size]():
		return "size"
	case reflect.TypeFor[StringList]():
		return "string or list"
	case reflect.TypeOf(AlertingConfig{}.NamedAlertmanagers):
		return "map of lists"
	case reflect.TypeOf(TeamLimitsConfig{}.Overrides):
		return "map of integers"
	}
	switch t.Kind() {
	case reflect.Pointer:
		return kindName(t.Elem())
	case reflect.Bool:
		return "boolean"
	case reflect.Int, reflect.Int64:
		return "integer"
	case reflect.Float64:
		return "fraction"
	case reflect.String:
		return "string"
	case reflect.Slice:
		return "list"
	case reflect.Map:
		if t.Elem().Kind() == reflect.String {
			return "map of strings"
		}
		if t.Elem().Kind() == reflect.Slice {
			return "list per tenant"
		}
		return kindName(t.Elem()) + " per tenant"
	}
	return "block"
}

// defaultText returns a default as it is written in the file. A section has none.
func defaultText(v reflect.Value) string {
	switch v.Kind() {
	case reflect.Struct:
		return ""
	case reflect.Map, reflect.Pointer:
		return ""
	case reflect.Slice:
		if v.Len() == 0 {
			return ""
		}
		parts := make([]string, 0, v.Len())
		for i := range v.Len() {
			parts = append(parts, fmt.Sprint(v.Index(i)))
		}
		return "[" + strings.Join(parts, ", ") + "]"
	}
	return fmt.Sprint(v.Interface())
}

//go:embed reference.md
var referenceIntro string

// Docs returns the configuration reference, docs/reference/configuration.md.
func Docs() (string, error) {
	keys, err := configKeys(configKeysSource)
	if err != nil {
		return "", err
	}
	var b strings.Builder
	b.WriteString(referenceIntro)
	for i, k := range keys {
		if k.depth > 0 {
			b.WriteString(k.tableRow())
			continue
		}
		fmt.Fprintf(&b, "\n## %s\n\n%s\n", k.path, markdown(k.meaning))
		if k.fallback != "" {
			fmt.Fprintf(&b, "\nDefault: `%s`.\n", k.fallback)
		}
		if i+1 < len(keys) && keys[i+1].depth > 0 {
			b.WriteString("\n| Key | Type | Default | Description |\n|---|---|---|---|\n")
		}
	}
	return b.String(), nil
}

func (k configKey) tableRow() string {
	fallback, description := "", markdown(k.meaning)
	if k.fallback != "" {
		fallback = "`" + k.fallback + "`"
	}
	if k.rare {
		description = "*Advanced.* " + description
	}
	return fmt.Sprintf("| `%s` | %s | %s | %s |\n", k.path, k.kind, fallback, description)
}

// identifier matches a code span, or a flag, key or variable name outside one.
var identifier = regexp.MustCompile("`[^`]*`|" + `--[a-z]+([.-][a-z]+)*|\b[a-zA-Z]\w+([._]\w+)+`)

// markdown formats the identifiers in a description as code.
func markdown(text string) string {
	return identifier.ReplaceAllStringFunc(text, func(name string) string { return "`" + strings.Trim(name, "`") + "`" })
}

// PrintOptions say how a configuration is written out.
type PrintOptions struct {
	File     string // That the configuration was loaded from; "" is none.
	Expand   bool   // File was loaded with variable expansion.
	All      bool   // Print also rare keys that File does not set and that have their defaults.
	Comments bool   // Put the meaning of each key above it.
}

// Print is a configuration as a file that means the same. Keys that are empty are left out.
func Print(c Config, o PrintOptions) (string, error) {
	keys, err := configKeys(configKeysSource)
	if err != nil {
		return "", err
	}
	p := printer{o: o, keys: make(map[string]configKey, len(keys))}
	for _, k := range keys {
		p.keys[k.path] = k
	}
	var set map[string]any
	if o.File != "" {
		text, _, err := readFile(o.File, o.Expand)
		if err != nil {
			return "", err
		}
		if err := yaml.Unmarshal(text, &set); err != nil {
			return "", fmt.Errorf("parse configuration %s: %w", o.File, err)
		}
	}
	var file, defaults yaml.Node
	if err := errors.Join(file.Encode(c), defaults.Encode(Default())); err != nil {
		return "", fmt.Errorf("encode configuration: %w", err)
	}
	var standard map[string]any
	if err := defaults.Decode(&standard); err != nil {
		return "", fmt.Errorf("encode default configuration: %w", err)
	}
	p.mapping(&file, "", 0, set, standard)
	text, err := yaml.Marshal(&file)
	return string(text), err
}

type printer struct {
	o    PrintOptions
	keys map[string]configKey // By path.
}

// mapping takes keys that are not to be printed out of a mapping and of those in it, and puts
// comments above the others. set and standard are what the file and the defaults have there.
func (p printer) mapping(n *yaml.Node, prefix string, depth int, set, standard map[string]any) {
	if n.Kind != yaml.MappingNode {
		return
	}
	var content []*yaml.Node
	for i := 0; i < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		k := p.keys[prefix+key.Value]
		given, isSet := set[key.Value]
		var printed any
		if k.rare && !isSet && !p.o.All && value.Decode(&printed) == nil && reflect.DeepEqual(printed, standard[key.Value]) {
			continue
		}
		if p.o.Comments {
			key.HeadComment = comment(k.meaning, commentWidth-4*depth)
			if len(content) > 0 && depth == 0 {
				key.HeadComment = "\n" + key.HeadComment
			}
		}
		setBelow, _ := given.(map[string]any)
		standardBelow, _ := standard[key.Value].(map[string]any)
		p.mapping(value, prefix+key.Value+".", depth+1, setBelow, standardBelow)
		content = append(content, key, value)
	}
	n.Content = content
}

const commentWidth = 96

// comment is a text in lines that begin with #.
func comment(text string, width int) string {
	var b strings.Builder
	column := width + 1
	for _, word := range strings.Fields(text) {
		if column+1+len(word) > width {
			if b.Len() > 0 {
				b.WriteByte('\n')
			}
			b.WriteByte('#')
			column = 1
		}
		b.WriteString(" " + word)
		column += 1 + len(word)
	}
	return b.String()
}
