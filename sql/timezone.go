package sql

import (
	"errors"
	"regexp"
	"time"
	_ "time/tzdata" // The container image has no time zone database.

	"herringbone/sql/syntax"
)

// zoneName excludes the other files of the system's zone directory, such as localtime and posix/UTC. The engine lacks them.
var zoneName = regexp.MustCompile(`^[A-Z]`)

// ParseZone returns the name by which the engine knows a time zone.
func ParseZone(name string) (string, error) {
	switch syntax.Fold(name) {
	case "utc", "gmt", "etc/utc", "0":
		return "UTC", nil
	}
	if _, err := time.LoadLocation(name); err != nil || !zoneName.MatchString(name) || name == "Local" {
		return "", errors.New("expected a name such as UTC or Europe/Berlin")
	}
	return name, nil
}
