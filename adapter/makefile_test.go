package main

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

// TestMakefileSelectsTests exists because go test passes if a pattern selects nothing. It checks that each test in
// the Makefile exists, and that the Makefile names each test that only a long target runs.
func TestMakefileSelectsTests(t *testing.T) {
	t.Parallel()
	makefile, err := os.ReadFile("../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	named := map[string]bool{}
	for _, name := range regexp.MustCompile(`\b(Test|Benchmark)[A-Z]\w*`).FindAll(makefile, -1) {
		named[string(name)] = true
	}
	declaration := regexp.MustCompile(`(?ms)^func ((?:Test|Benchmark)\w+)\(.*?^}`)
	long := regexp.MustCompile(`integrationtest\.Long\(t, "long-`)
	declared := map[string]bool{}
	for _, s := range sources(t) {
		if !s.test {
			continue
		}
		text, err := os.ReadFile(filepath.Join("..", s.file))
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range declaration.FindAllSubmatch(text, -1) {
			name := string(m[1])
			declared[name] = true
			if long.Match(m[0]) && !named[name] {
				t.Errorf("no make target runs %s", name)
			}
		}
	}
	for name := range named {
		if !declared[name] {
			t.Errorf("the Makefile names %s, which does not exist", name)
		}
	}
}
