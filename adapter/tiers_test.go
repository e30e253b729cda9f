package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// An end-to-end test without a tier would run in make test and in every part of make long.
func TestEndToEndTestsDeclareTheirTier(t *testing.T) {
	files, err := filepath.Glob("e2e/*_test.go")
	if err != nil {
		t.Fatal(err)
	}
	firstLine, found := regexp.MustCompile(`(?m)^func (Test\w+)\(\w+ \*testing\.T\) \{\s*(.*)`), 0
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range firstLine.FindAllStringSubmatch(string(text), -1) {
			found++
			if !strings.HasPrefix(m[2], "tier.In(") {
				t.Errorf("%s: %s must start with tier.In", file, m[1])
			}
		}
	}
	if found == 0 {
		t.Error("no end-to-end tests found")
	}
}
