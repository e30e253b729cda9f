package main

import (
	"slices"
	"strings"
	"text/template"

	"github.com/alecthomas/kingpin/v2"
	"github.com/prometheus/common/version"
)

// usageExamples open the top-level help.
const usageExamples = `  # Run the server on 127.0.0.1:9201 and retain samples for 90 days.
  herringbone --data.dir=data --storage.retention=90d

  # Query it with SQL.
  herringbone sql 'SHOW TABLES'
`

// commandGroup is a heading in the top-level help and the commands under it.
type commandGroup struct {
	Title    string
	names    []string
	Commands []*kingpin.CmdModel
}

// groupCommands sorts the top-level commands into groups. Commands that no group names go in the last one.
func groupCommands(commands []*kingpin.CmdModel) []commandGroup {
	groups := []commandGroup{
		{Title: "Server commands", names: []string{"run", "check-config", "check-health", "config"}},
		{Title: "Query and migration commands", names: []string{"sql", "import", "export"}},
		{Title: "Administration commands", names: []string{"backup", "restore", "tenant", "token", "retention", "cluster"}},
		{Title: "Offline maintenance commands", names: []string{"fsck", "compact", "migrate-storage", "catalog", "pause"}},
		{Title: "Other commands"},
	}
	for _, c := range commands {
		i := slices.IndexFunc(groups, func(g commandGroup) bool { return g.names == nil || slices.Contains(g.names, c.Name) })
		if !c.Hidden {
			groups[i].Commands = append(groups[i].Commands, c)
		}
	}
	return groups
}

// summaries returns the name of each command with the first sentence of its help.
func summaries(commands []*kingpin.CmdModel) (rows [][2]string) {
	for _, c := range commands {
		sentence, _, _ := strings.Cut(c.Help, ". ")
		rows = append(rows, [2]string{c.Name, strings.TrimSuffix(sentence, ".") + "."})
	}
	return rows
}

// relevantFlags returns the flags that a command's help shows: its own, then the server flags that it uses.
// kingpin accepts the server flags with every command.
func relevantFlags(app *kingpin.ApplicationModel, c *kingpin.CmdModel) []*kingpin.FlagModel {
	flags := slices.Clone(c.Flags)
	for _, f := range app.Flags {
		if c.FullCommand == "run" || slices.Contains(nodeFlags[c.FullCommand], f.Name) {
			flags = append(flags, f)
		}
	}
	return flags
}

// setUpHelp replaces kingpin's help output and manual page.
func setUpHelp(app *kingpin.Application) {
	app.UsageFuncs(template.FuncMap{
		"Groups": groupCommands, "Summaries": summaries, "RelevantFlags": relevantFlags,
		"Roff": escapeRoff, "Version": func() string { return version.Version },
	})
	app.UsageTemplate(usageTemplate)
	kingpin.ManPageTemplate = manPage
}

const usageTemplate = `{{with .Context.SelectedCommand -}}
usage: {{$.App.Name}} {{.FullCommand}}{{if .Commands}} <command>{{end}}{{with .FlagSummary}} {{.}}{{end}}{{if .Args}} {{.ArgSummary}}{{end}}

{{.Help|Wrap 0}}
{{- with .Commands}}
Commands:
{{Summaries .|FormatTwoColumns}}
{{- end}}
{{- with .Args}}
Arguments:
{{ArgsToTwoColumns .|FormatTwoColumns}}
{{- end}}
{{- with RelevantFlags $.App .}}
Flags:
{{FlagsToTwoColumns .|FormatTwoColumns}}
{{- end}}
{{- range .Commands}}{{if .Default}}
The default command is {{.Name}}. For its flags, run: {{$.App.Name}} help {{.FullCommand}}
{{end}}{{end}}
{{- else -}}
usage: {{.App.Name}} [<command>] [<flags>] [<args> ...]

Examples:
` + usageExamples + `
{{.App.Help|Wrap 0}}
{{- range Groups .App.Commands}}
{{.Title}}:
{{Summaries .Commands|FormatTwoColumns}}
{{- end}}
For help on a command, run: {{.App.Name}} help <command>

Server flags:
{{FlagsToTwoColumns .App.Flags|FormatTwoColumns}}
{{- end}}`
