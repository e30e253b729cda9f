package config

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
)

// reference matches ${NAME} and ${NAME:-default}, and both with a second dollar sign, which escapes them.
var reference = regexp.MustCompile(`(\$?)\$\{([A-Za-z_]\w*)(:-[^}]*)?\}`)

// expandEnv replaces references to environment variables, except in comment lines. It preserves line numbers.
func expandEnv(text string) (string, error) {
	var errs []error
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		if strings.HasPrefix(strings.TrimSpace(line), "#") {
			continue
		}
		lines[i] = reference.ReplaceAllStringFunc(line, func(match string) string {
			m := reference.FindStringSubmatch(match)
			escaped, name := m[1] != "", m[2]
			fallback, hasFallback := strings.CutPrefix(m[3], ":-")
			value, set := os.LookupEnv(name)
			switch {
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
			return value
		})
	}
	return strings.Join(lines, "\n"), errors.Join(errs...)
}
