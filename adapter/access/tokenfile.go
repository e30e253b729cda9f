package access

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// This file reads the values of declared tokens. Its errors are logged, so they never quote a file's contents.

const (
	minValueLength    = 32 // 128 bits in hexadecimal. Failed attempts are not limited, so a value must be too long to guess.
	maxTokenFileBytes = 64 << 10
)

// readValues returns the valid values in a token file, and the file's first problem. An invalid line does not affect the
// others, so a mistake during a rotation does not lock out the clients that still use the old value.
func readValues(path string) (values []string, problem error) {
	text, err := readTokenFile(path)
	if err != nil {
		// Kubernetes points a symlink to a new directory and then deletes the old one, which may have been resolved already.
		text, err = readTokenFile(path)
	}
	if err != nil {
		return nil, err
	}
	for n, line := range strings.Split(string(text), "\n") {
		value := strings.TrimSpace(strings.TrimPrefix(line, "\uFEFF")) // Concatenated files each have a mark.
		if value == "" || strings.HasPrefix(value, "#") {
			continue
		}
		if err := checkValue(value); err != nil {
			problem = cmp.Or(problem, fmt.Errorf("%s, line %d: %w", path, n+1, err))
			continue
		}
		values = append(values, value)
	}
	if len(values) == 0 && problem == nil {
		return nil, fmt.Errorf("%s is empty, or has only comments", path)
	}
	return values, problem
}

func readTokenFile(path string) ([]byte, error) {
	switch info, err := os.Stat(path); {
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular(): // Opening a pipe could block forever.
		return nil, fmt.Errorf("%s is not a regular file", path)
	case info.Size() > maxTokenFileBytes:
		return nil, fmt.Errorf("%s is larger than %d KiB", path, maxTokenFileBytes>>10)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	text, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), text)
	return text, err
}

func checkValue(value string) error {
	switch {
	case strings.ContainsFunc(value, func(r rune) bool { return r <= ' ' || r > '~' }):
		return errors.New("a value must consist of printable ASCII characters without spaces")
	case len(value) < minValueLength:
		return fmt.Errorf(`a value must have at least %d characters: generate one with "openssl rand -hex 32"`, minValueLength)
	case strings.HasPrefix(value, tokenPrefix): // A copy of a stored token would survive its revocation.
		return fmt.Errorf("a value must not start with %s, which is reserved for the tokens in the catalog", tokenPrefix)
	}
	return nil
}

// tokenFiles is the result of reading the files of all declarations.
type tokenFiles struct {
	owners   map[string]declaration // By value.
	problems map[string]error       // By token name.
}

// readTokenFiles leaves out a value that several tokens have, because its permissions would be ambiguous.
func readTokenFiles(declarations []declaration) tokenFiles {
	f := tokenFiles{owners: map[string]declaration{}, problems: map[string]error{}}
	var shared []string
	for _, d := range declarations {
		values, problem := readValues(d.file)
		if problem != nil {
			f.problems[d.Name] = problem
		}
		for _, value := range values {
			if other, found := f.owners[value]; found && other.Name != d.Name {
				err := fmt.Errorf("the tokens %q and %q have the same value: give each its own", other.Name, d.Name)
				f.problems[other.Name], f.problems[d.Name] = err, err
				shared = append(shared, value)
			}
			f.owners[value] = d
		}
	}
	for _, value := range shared {
		delete(f.owners, value)
	}
	return f
}

// CheckTokenFiles returns an error for each token whose file a node would report as unusable.
func CheckTokenFiles(configured []Declaration) (errs []error) {
	declarations, err := compileDeclarations(configured)
	if err != nil {
		return []error{err}
	}
	problems := readTokenFiles(declarations).problems
	for _, d := range declarations {
		if err := problems[d.Name]; err != nil {
			errs = append(errs, fmt.Errorf("token %q: %w", d.Name, err))
		}
	}
	return errs
}
