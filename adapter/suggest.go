package main

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/alecthomas/kingpin/v2"

	"herringbone/internal/human"
)

// flagHints name the equivalents of Prometheus, Mimir, VictoriaMetrics and curl flags.
var flagHints = map[string]string{
	"storage.tsdb.path":                "did you mean --data.dir?",
	"storageDataPath":                  "did you mean --data.dir?",
	"storage.tsdb.retention":           "did you mean --storage.retention?",
	"retentionPeriod":                  "did you mean --storage.retention?",
	"storage.retention.size":           "did you mean --storage.tsdb.retention.size?",
	"httpListenAddr":                   "did you mean --web.listen-address?",
	"server.http-listen-port":          "did you mean --web.listen-address?",
	"cacert":                           "did you mean --ca-file?",
	"cert":                             "did you mean --cert-file?",
	"key":                              "did you mean --key-file?",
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
	singleDashFlag = regexp.MustCompile(`^-([a-zA-Z][^=]{2,})`)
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
	if m := unknownFlag.FindStringSubmatch(parseErr.Error()); m != nil {
		return cmp.Or(flagHint(m[1], flags), "try --help")
	}
	if strings.HasPrefix(parseErr.Error(), "unknown short flag") {
		for _, arg := range args { // Mimir and VictoriaMetrics write long flags with one dash.
			if m := singleDashFlag.FindStringSubmatch(arg); m != nil {
				if hint := flagHint(m[1], flags); hint != "" {
					return hint
				}
			}
		}
	} else if m := unknownCommand.FindStringSubmatch(parseErr.Error()); m != nil {
		var names []string
		for _, command := range commands {
			names = append(names, command.Name)
		}
		if name := human.Closest(m[1], names); name != "" {
			return "did you mean " + name + "?"
		}
	}
	return "try --help"
}

// flagHint returns advice for an unknown flag name, or "" if there is none.
func flagHint(unknown string, flags []*kingpin.FlagModel) string {
	if hint := flagHints[unknown]; hint != "" {
		return hint
	}
	var names []string
	for _, f := range flags {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	}
	if name := human.Closest(unknown, names); name != "" {
		return "did you mean --" + name + "?"
	}
	return ""
}

// withoutBooleanValues rewrites --flag=BOOL and --no-flag=BOOL for boolean flags, because kingpin
// would take the value for a positional argument.
func (c *commandLine) withoutBooleanValues(args []string) ([]string, error) {
	args = slices.Clone(args)
	model := c.app.Model()
	flags, commands := model.Flags, model.Commands
	for i, arg := range args {
		if arg == "--" {
			break
		}
		if n := slices.IndexFunc(commands, func(m *kingpin.CmdModel) bool { return m.Name == arg || slices.Contains(m.Aliases, arg) }); n >= 0 {
			flags, commands = slices.Concat(flags, commands[n].Flags), commands[n].Commands
			if n := slices.IndexFunc(commands, func(m *kingpin.CmdModel) bool { return m.Default }); n >= 0 {
				flags = append(flags, commands[n].Flags...)
			}
		}
		given, value, hasValue := strings.Cut(arg, "=")
		if !hasValue {
			value = "true"
		}
		name, long := strings.CutPrefix(given, "--")
		name, negated := strings.CutPrefix(name, "no-")
		if !long || !slices.ContainsFunc(flags, func(f *kingpin.FlagModel) bool { return f.Name == name && f.IsBoolFlag() }) {
			continue
		}
		switch on, err := strconv.ParseBool(value); {
		case err != nil:
			return nil, fmt.Errorf("%s must be true or false, not %q", given, value)
		case on != negated:
			args[i] = "--" + name
		case name == "yes": // Without a terminal, the command would run unconfirmed.
			return nil, fmt.Errorf("%s: the command was not confirmed", arg)
		default:
			args[i] = "--no-" + name
		}
	}
	return args, nil
}
