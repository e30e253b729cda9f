// Command citest lists the tests of the normal tier that CI has not run. Its arguments are reports of go test -json,
// which must include one of all packages. It prints the package and the name of each such test on one line.
//
// A test has run if some report has it without a skip, in the test or in any subtest. The only skips that do not count are
// those of tests that belong to make long.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"slices"
	"strings"
)

// longOnly is how tier.In skips a test that belongs to make long.
const longOnly = "only in make long; run it with TIER="

type test struct{ Package, Test string }

func (t test) topLevel() test {
	name, _, _ := strings.Cut(t.Test, "/")
	return test{t.Package, name}
}

func main() {
	lines, err := notRun(os.Args[1:])
	if err != nil {
		log.Fatal(err)
	}
	for _, line := range lines {
		fmt.Println(line)
	}
}

func notRun(reports []string) (lines []string, _ error) {
	ranSomewhere := map[test]bool{}
	for _, name := range reports {
		ran, err := readReport(name)
		if err != nil {
			return nil, fmt.Errorf("read test report %s: %w", name, err)
		}
		for t, whole := range ran {
			ranSomewhere[t] = ranSomewhere[t] || whole
		}
	}
	if len(ranSomewhere) == 0 {
		return nil, errors.New("the reports have no tests")
	}
	for t, ran := range ranSomewhere {
		if !ran {
			lines = append(lines, t.Package+" "+t.Test)
		}
	}
	slices.Sort(lines)
	return lines, nil
}

// readReport returns the top-level tests that have ended, and whether each has run.
func readReport(name string) (map[test]bool, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	ran, long, skipped := map[test]bool{}, map[test]bool{}, map[test]bool{}
	for events := json.NewDecoder(f); ; {
		var e struct {
			test
			Action, Output string
		}
		if err := events.Decode(&e); errors.Is(err, io.EOF) {
			return ran, nil
		} else if err != nil {
			return nil, err
		}
		if strings.Contains(e.Output, longOnly) {
			long[e.test] = true
		}
		if e.Action == "skip" && !long[e.test] {
			skipped[e.topLevel()] = true
		}
		ended := e.Action == "pass" || e.Action == "fail" || e.Action == "skip"
		if ended && e.Test != "" && e.test == e.topLevel() { // A test ends after its subtests.
			ran[e.test] = !skipped[e.test]
		}
	}
}
