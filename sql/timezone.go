package sql

import (
	"errors"
	"regexp"
	"time"
	_ "time/tzdata" // The container image has no time zone database.

	"herringbone/sql/syntax"
)

// posixOffset matches whole hours west of Greenwich, as JDBC sends them for a zone without a name.
var posixOffset = regexp.MustCompile(`^(?:GMT|UTC)([+-])0?(\d+)(?::00)?$`)

// zoneName excludes the other files of the system's zone directory, such as localtime and posix/UTC. The engine lacks them.
var zoneName = regexp.MustCompile(`^[A-Z]`)

// ParseZone returns the name by which the engine knows a time zone.
func ParseZone(name string) (string, error) {
	switch syntax.Fold(name) {
	case "utc", "gmt", "etc/utc", "0":
		return "UTC", nil
	}
	name = posixOffset.ReplaceAllString(name, "Etc/GMT$1$2")
	if _, err := time.LoadLocation(name); err != nil || !zoneName.MatchString(name) || name == "Local" {
		return "", errors.New("expected a name such as UTC or Europe/Berlin")
	}
	return name, nil
}
