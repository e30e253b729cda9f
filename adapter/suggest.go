package main

import (
	"regexp"
	"slices"

	"herringbone/adapter/config"
)

// flagHints name the equivalents of Prometheus, Mimir and VictoriaMetrics flags.
var flagHints = map[string]string{
	"storage.tsdb.path":                "did you mean --data.dir?",
	"storageDataPath":                  "did you mean --data.dir?",
	"storage.tsdb.retention.time":      "did you mean --storage.retention?",
	"storage.tsdb.retention":           "did you mean --storage.retention?",
	"retentionPeriod":                  "did you mean --storage.retention?",
	"storage.tsdb.retention.size":      "retention is based on time only: use --storage.retention",
	"httpListenAddr":                   "did you mean --web.listen-address?",
	"server.http-listen-port":          "did you mean --web.listen-address?",
	"target":                           "did you mean --roles?",
	"web.enable-remote-write-receiver": "remote write is always enabled",
	"web.enable-otlp-receiver":         "OTLP is always enabled",
	"query.timeout":                    "set query.timeout in the configuration file",
	"query.max-concurrency":            "set query.max_concurrency in the configuration file",
	"query.max-samples":                "set query.max_samples in the configuration file",
	"query.lookback-delta":             "set query.lookback_delta in the configuration file",
}

var (
	unknownFlag    = regexp.MustCompile(`^unknown long flag '--(.*)'$`)
	unknownCommand = regexp.MustCompile(`^(?:unexpected |expected command but got )["']?([^"']*)`)
)

// hint returns advice for a command line that kingpin could not parse.
func (c *commandLine) hint(args []string, parseErr error) string {
	app := c.app.Model()
	flags, commands := app.Flags, app.Commands
	if parsed, _ := c.app.ParseContext(args); parsed != nil && parsed.SelectedCommand != nil && parsed.SelectedCommand != c.run {
		selected := parsed.SelectedCommand.Model()
		flags, commands = slices.Concat(selected.Flags, flags), selected.Commands
	}
	var names []string
	if m := unknownFlag.FindStringSubmatch(parseErr.Error()); m != nil {
		if hint := flagHints[m[1]]; hint != "" {
			return hint
		}
		for _, f := range flags {
			if !f.Hidden {
				names = append(names, f.Name)
			}
		}
		if name := config.Closest(m[1], names); name != "" {
			return "did you mean --" + name + "?"
		}
	} else if m := unknownCommand.FindStringSubmatch(parseErr.Error()); m != nil {
		for _, command := range commands {
			names = append(names, command.Name)
		}
		if name := config.Closest(m[1], names); name != "" {
			return "did you mean " + name + "?"
		}
	}
	return "try --help"
}
