package main

import (
	"cmp"
	_ "embed"
	"strings"

	"github.com/prometheus/common/version"

	"herringbone/sql/duck"
)

// versionFile is the version of this source tree. VERSION in the repository root is a symbolic link to
// it, because a package can embed only files in its own directory.
//
//go:embed VERSION
var versionFile string

// The Makefile sets a more precise version with -ldflags. A plain go build reports the version file.
func init() { version.Version = cmp.Or(version.Version, strings.TrimSpace(versionFile)) }

// versionText is what --version prints.
func versionText() string {
	return version.Print("herringbone") + "\n  DuckDB:           " + duck.Version()
}
