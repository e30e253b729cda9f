package config

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// reference matches ${NAME} and ${NAME:-default}, and both with a second dollar sign, which escapes them.
var reference = regexp.MustCompile(`(\$?)\$\{([A-Za-z_]\w*)(:-[^}\n]*)?\}`)

// variable is an environment variable that the configuration file uses.
type variable struct{ name, value string }

// expandEnv replaces references to environment variables, except in comments. It preserves line numbers.
func expandEnv(text string) (expanded string, used []variable, err error) {
	var errs []error
	inComment, n := commentedReferences(text), -1
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		lines[i] = reference.ReplaceAllStringFunc(line, func(match string) string {
			n++
			m := reference.FindStringSubmatch(match)
			escaped, name := m[1] != "", m[2]
			fallback, hasFallback := strings.CutPrefix(m[3], ":-")
			value, set := os.LookupEnv(name)
			switch {
			case inComment(n, line):
				return match
			case escaped:
				return match[1:]
			case value == "" && hasFallback:
				return fallback
			case !set:
				errs = append(errs, fmt.Errorf("line %d: environment variable %s is not set; for a literal %s, write $%[3]s", i+1, name, match))
			case value == "":
				errs = append(errs, fmt.Errorf("line %d: environment variable %s is empty; to allow that, write ${%[2]s:-}", i+1, name))
			case strings.ContainsAny(value, "\r\n"):
				errs = append(errs, fmt.Errorf("line %d: environment variable %s contains a line break", i+1, name))
			}
			used = append(used, variable{name, value})
			return value
		})
	}
	return strings.Join(lines, "\n"), used, errors.Join(errs...)
}

// commentedReferences returns a function that reports whether the nth reference in text, which is on the given line, is
// in a comment. Whether # starts a comment depends on quotes and block scalars, so it replaces each reference with a
// marker and lets the YAML parser decide.
func commentedReferences(text string) func(n int, line string) bool {
	marker := func(n int) string { return fmt.Sprintf("herringbone_reference_%d_", n) }
	count := 0
	marked := reference.ReplaceAllStringFunc(text, func(string) string {
		count++
		return marker(count - 1)
	})
	var root yaml.Node
	if yaml.Unmarshal([]byte(marked), &root) != nil { // The file is invalid, or a variable supplies part of its syntax.
		return func(_ int, line string) bool { return strings.HasPrefix(strings.TrimSpace(line), "#") }
	}
	return func(n int, _ string) bool { return !nodeContains(&root, marker(n)) }
}

func nodeContains(n *yaml.Node, text string) bool {
	return strings.Contains(n.Tag+n.Anchor+n.Value, text) || slices.ContainsFunc(n.Content, func(c *yaml.Node) bool { return nodeContains(c, text) })
}

// minSecretLength is the length below which a value cannot be told apart from the words and numbers of a message.
const minSecretLength = 6

var (
	quotedText = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|\B'[^']*'|` + "`[^`]*`")
	longWord   = regexp.MustCompile(`[\pL\pN]{3,}`)
)

// hideValues replaces the values of variables in an error with their references, because any of them may be a secret.
// Parsers also quote parts of a value, for example if it is long or contains YAML syntax, so it hides those too.
func hideValues(err error, used []variable) error {
	used = slices.DeleteFunc(slices.Clone(used), func(v variable) bool { return len(v.value) < minSecretLength })
	slices.SortStableFunc(used, func(a, b variable) int { return len(b.value) - len(a.value) }) // One value may contain another.
	var pairs []string
	for _, v := range used {
		escaped := strconv.Quote(v.value)
		pairs = append(pairs, v.value, "${"+v.name+"}", escaped[1:len(escaped)-1], "${"+v.name+"}")
	}
	message := quotedText.ReplaceAllStringFunc(strings.NewReplacer(pairs...).Replace(err.Error()), func(quoted string) string {
		text, err := strconv.Unquote(quoted)
		if err != nil {
			text = quoted[1 : len(quoted)-1]
		}
		parts := append(longWord.FindAllString(text, -1), strings.TrimPrefix(strings.TrimSuffix(text, "..."), ":")) // An invalid port starts with a colon.
		for i := range max(0, len(text)-minSecretLength+2) {                                                        // A value's punctuation can split it into short words.
			parts = append(parts, text[i:i+minSecretLength-1])
		}
		for _, v := range used {
			if slices.ContainsFunc(parts, func(part string) bool { return part != "" && strings.Contains(v.value, part) }) {
				return "<part of ${" + v.name + "}>"
			}
		}
		return quoted
	})
	if message == err.Error() {
		return err
	}
	return errors.New(message)
}
