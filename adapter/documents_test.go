package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"unicode"
)

// documents returns the Markdown files in the repository root and under docs, and the further benchmarks, by path.
func documents(t *testing.T) map[string]string {
	t.Helper()
	names, err := filepath.Glob("../*.md")
	if err != nil {
		t.Fatal(err)
	}
	names = append(names, "../bench/README.md")
	err = filepath.WalkDir("../docs", func(name string, _ fs.DirEntry, err error) error {
		if filepath.Ext(name) == ".md" {
			names = append(names, name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	pages := map[string]string{}
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		pages[name] = string(text)
	}
	return pages
}

var (
	link    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading = regexp.MustCompile(`(?m)^#+ (.*)$`)
	fenced  = regexp.MustCompile("(?ms)^ *```.*?^ *```")
)

// anchors returns the fragment identifiers that GitHub generates for the headings of a page.
func anchors(text string) map[string]bool {
	out := map[string]bool{}
	for _, m := range heading.FindAllStringSubmatch(fenced.ReplaceAllString(text, ""), -1) {
		slug := strings.Map(func(r rune) rune {
			switch {
			case r == ' ':
				return '-'
			case unicode.IsLetter(r) || unicode.IsDigit(r) || r == '-' || r == '_':
				return unicode.ToLower(r)
			}
			return -1
		}, m[1])
		anchor := slug
		for n := 1; out[anchor]; n++ { // Repeated headings are numbered.
			anchor = fmt.Sprintf("%s-%d", slug, n)
		}
		out[anchor] = true
	}
	return out
}

// docLink is a relative link, resolved against the page that contains it.
type docLink struct{ text, target, anchor string }

func relativeLinks(page, text string) []docLink {
	var links []docLink
	for _, m := range link.FindAllStringSubmatch(fenced.ReplaceAllString(text, ""), -1) {
		if strings.Contains(m[1], "://") {
			continue
		}
		path, anchor, _ := strings.Cut(m[1], "#")
		target := page
		if path != "" {
			target = filepath.Join(filepath.Dir(page), path)
		}
		links = append(links, docLink{m[1], target, anchor})
	}
	return links
}

// Every relative link points to an existing file and, if it has an anchor, to an existing heading.
func TestDocumentsLink(t *testing.T) {
	found := 0
	for name, text := range documents(t) {
		for _, l := range relativeLinks(name, text) {
			found++
			if _, err := os.Stat(l.target); err != nil {
				t.Errorf("%s: broken link %s: %v", name, l.text, err)
				continue
			}
			if l.anchor == "" {
				continue
			}
			target, err := os.ReadFile(l.target)
			if err != nil {
				t.Errorf("%s: broken link %s: %v", name, l.text, err)
			} else if !anchors(string(target))[l.anchor] {
				t.Errorf("%s: broken link %s: no such heading", name, l.text)
			}
		}
	}
	if found < 100 {
		t.Errorf("found only %d links", found)
	}
}

// The index links to every page of the manual.
func TestDocumentsIndex(t *testing.T) {
	const index = "../docs/README.md"
	pages := documents(t)
	listed := map[string]bool{index: true}
	for _, l := range relativeLinks(index, pages[index]) {
		listed[l.target] = true
	}
	for name := range pages {
		if strings.HasPrefix(name, "../docs/") && !listed[name] {
			t.Errorf("%s is not listed in %s", name, index)
		}
	}
}

// Every row of the README's performance table is a copy of a row on the benchmarks page, without its ranges.
func TestReadmeFigures(t *testing.T) {
	pages := documents(t)
	number := regexp.MustCompile(`\d[\d.,]*\d|\d`)
	ranges := regexp.MustCompile(`\([^)]*–[^)]*\)`)
	values := func(row string) string { // The numbers after the first cell.
		_, cells, _ := strings.Cut(strings.TrimPrefix(row, "|"), "|")
		return strings.Join(number.FindAllString(ranges.ReplaceAllString(cells, ""), -1), " ")
	}
	measured := map[string]bool{}
	for row := range strings.Lines(pages["../docs/benchmarks.md"]) {
		measured[values(row)] = true
	}
	_, section, _ := strings.Cut(pages["../README.md"], "\n## Performance\n")
	section, _, _ = strings.Cut(section, "\n## ")
	rows := 0
	for row := range strings.Lines(section) {
		if v := values(row); v != "" {
			rows++
			if !measured[v] {
				t.Errorf("docs/benchmarks.md has no row with the numbers in README's %q", row)
			}
		}
	}
	if rows < 2 {
		t.Error("README has no performance table")
	}
}
