package main

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/mod/module"
)

var isLicence = regexp.MustCompile(`(?i)^((zstd_)?licen[cs]e|copying|notice|patents)`)

// sourceWithNotice is a part of libzstd whose licence is only in its first comment.
const sourceWithNotice = "divsufsort.c"

// licences writes the licences of what is built into the programs beside their own, as most of them
// demand of whoever passes a program on.
func (b build) licences() error {
	modules, _, err := b.modules()
	if err != nil {
		return err
	}
	roots, err := exec.Command("go", "env", "GOMODCACHE", "GOROOT").Output()
	if err != nil {
		return fmt.Errorf("go env: %w", err)
	}
	cache, goroot, _ := strings.Cut(strings.TrimSpace(string(roots)), "\n")
	directories := map[string]string{"Go": goroot}
	for _, m := range modules {
		path, err := module.EscapePath(m.Path)
		if err != nil {
			return err
		}
		directories[m.Path] = filepath.Join(cache, path+"@"+m.Version)
	}
	users := map[string][]string{} // By text: many have the same.
	for _, name := range slices.Sorted(maps.Keys(directories)) {
		texts, err := licencesIn(directories[name])
		if err != nil {
			return err
		}
		for _, text := range texts {
			users[text] = append(users[text], name)
		}
	}
	var out strings.Builder
	for _, text := range slices.SortedFunc(maps.Keys(users), func(a, b string) int { return slices.Compare(users[a], users[b]) }) {
		fmt.Fprintf(&out, "%s\n\n%s\n\n%s\n\n", strings.Join(users[text], "\n"), strings.TrimSpace(text), strings.Repeat("-", 80))
	}
	page, err := os.ReadFile("../../adapter/page/dist/assets/licenses.txt")
	if err != nil {
		return err
	}
	out.Write(page)
	return os.WriteFile(filepath.Join(b.tree, "usr/share/doc/herringbone/LICENSES-of-others"), []byte(out.String()), 0o644)
}

func licencesIn(dir string) (texts []string, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) { // It was built elsewhere, or only its sum is left.
		return nil, fmt.Errorf("%w: build the programs on this machine", err)
	}
	for _, e := range entries {
		isSource := e.Name() == sourceWithNotice
		if e.IsDir() || !isSource && !isLicence.MatchString(e.Name()) {
			continue
		}
		content, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			return nil, err
		}
		text := string(content)
		if isSource {
			_, text, _ = strings.Cut(text, "/*")
			text, _, _ = strings.Cut(text, "*/")
		}
		texts = append(texts, text)
	}
	return texts, err
}
