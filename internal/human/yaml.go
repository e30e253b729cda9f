package human

import (
	"cmp"
	"regexp"
	"strings"
)

var (
	unknownField   = regexp.MustCompile(`field (.+) not found in type \S+`)
	duplicateField = regexp.MustCompile(`field (.+) already set in type \S+`)
	plainNumber    = regexp.MustCompile(`^[-+]?\d+(\.\d+)?(\.\.\.)?$`) // The libraries shorten long values.
	wrongType      = regexp.MustCompile("cannot unmarshal (!\\S*)(?: (`[^`]*`))? into ([^\\s;]+)")
)

// YAML rewrites an error message of the YAML libraries in terms of keys and values instead of Go types.
func YAML(message string) string {
	message = strings.ReplaceAll(message, "yaml: unmarshal errors:\n  ", "")
	message = unknownField.ReplaceAllString(message, `unknown key "$1"`)
	message = duplicateField.ReplaceAllString(message, `duplicate key "$1"`)
	return wrongType.ReplaceAllStringFunc(message, func(text string) string {
		m := wrongType.FindStringSubmatch(text)
		collection := map[string]string{"!!seq": "a list", "!!map": "a block of keys"}[m[1]]
		want := expected(m[3])
		if want == "" && collection != "" {
			return collection + " is not allowed here"
		}
		if m[1] == "!!str" && validWithoutQuotes(want, strings.Trim(m[2], "`")) {
			return "expected " + want + ", got the string " + m[2] + ": remove the quotes"
		}
		// Named string types accept any scalar, so a named type that rejects one is a struct.
		return "expected " + cmp.Or(want, "a block of keys") + ", got " + cmp.Or(collection, m[2])
	})
}

// expected describes the YAML value for a Go type, or returns "" if the type's name does not tell.
func expected(goType string) string {
	switch {
	case strings.HasPrefix(goType, "[]"), goType == "config.Roles", goType == "model.LabelNames":
		return "a list"
	case strings.HasPrefix(goType, "int"), strings.HasPrefix(goType, "uint"):
		return "an integer"
	}
	return map[string]string{"float64": "a number", "bool": "true or false", "string": "a string"}[goType]
}

// validWithoutQuotes reports whether a string spells the kind of value that expected has described.
func validWithoutQuotes(want, value string) bool {
	switch want {
	case "an integer", "a number":
		return plainNumber.MatchString(value)
	case "true or false":
		return value == "true" || value == "false"
	}
	return false
}
