package main

import (
	"fmt"
	"strings"
	"unicode"
)

// nodeFlags lists the server flags that the help of each command shows. run shows all of them.
var nodeFlags = map[string][]string{
	"check-config":              {"config.file", "config.expand-env", "data.dir", "web.listen-address", "web.config.file"},
	"check-rules":               {"config.file", "enable-feature"},
	"rules backfill":            {"enable-feature"},
	"rules replay":              {"enable-feature"},
	"check-health":              {"web.listen-address", "web.config.file", "web.external-url", "web.route-prefix"},
	"config":                    {"config.file", "config.expand-env", "storage.retention", "storage.tsdb.retention.time", "storage.tsdb.retention.size", "roles", "self-monitoring", "enable-feature", "web.max-connections", "log.level"},
	"fsck":                      {"config.file", "data.dir"},
	"compact":                   {"config.file", "data.dir", "storage.retention", "storage.tsdb.retention.time", "storage.tsdb.retention.size", "enable-feature"},
	"migrate-storage":           {"config.file", "data.dir"},
	"catalog":                   {"config.file", "data.dir"},
	"catalog rebuild":           {"config.file", "data.dir"},
	"catalog claim":             {"config.file", "data.dir"},
	"catalog resume-collection": {"config.file", "data.dir"},
	"catalog resume-retention":  {"config.file", "data.dir"},
	"tenant mode":               {"config.file", "data.dir"},
	"token first":               {"config.file", "data.dir"},
	"backup":                    {"config.file"},
	"backup create":             {"config.file"},
	"backup list":               {"config.file"},
	"backup verify":             {"config.file"},
	"restore":                   {"config.file", "data.dir"},
	"import tsdb":               {"config.file"},
}

// escapeRoff escapes text for the manual page.
func escapeRoff(text string) string {
	var b strings.Builder
	if strings.HasPrefix(text, ".") || strings.HasPrefix(text, "'") {
		b.WriteString(`\&`) // Otherwise the line is a formatter request.
	}
	for _, r := range text {
		switch {
		case r == '\\':
			b.WriteString(`\e`)
		case r == '-':
			b.WriteString(`\-`)
		case r > unicode.MaxASCII:
			fmt.Fprintf(&b, `\[u%04X]`, r)
		default:
			b.WriteRune(r)
		}
	}
	return b.String()
}

// manPage is what --help-man prints.
const manPage = `{{define "Flags" -}}
{{range . -}}
{{if not .Hidden -}}
.TP
\fB{{if .Short}}\-{{.Short|Char}}\fR, \fB{{end}}\-\-{{.Name|Roff}}\fR{{if not .IsBoolFlag}}=\fI{{.FormatPlaceHolder|Roff}}\fR{{end}}
{{.Help|Roff}}
{{end -}}
{{end -}}
{{end -}}
.TH HERRINGBONE 1 "" "herringbone {{Version|Roff}}" "User Commands"
.SH NAME
herringbone \- long\-term store for Prometheus
.SH SYNOPSIS
\fBherringbone\fR [\fIflags\fR] [\fIcommand\fR] [\fIarguments\fR]
.SH DESCRIPTION
{{.App.Help|Roff}} Without a command, \fBherringbone\fR runs the server.
.SH COMMANDS
{{range .App.FlattenedCommands -}}
{{if not .Hidden -}}
.SS {{.FullCommand|Roff}}{{range .Args}} [{{.Name|Roff}}]{{end}}
{{.Help|Roff}}
{{template "Flags" .Flags -}}
{{end -}}
{{end -}}
.SH SERVER FLAGS
{{template "Flags" .App.Flags -}}
.SH ENVIRONMENT
Every server flag can also be set with an environment variable, such as HERRINGBONE_DATA_DIR for \-\-data.dir. A flag takes precedence over its variable, and both take precedence over the configuration file.
.PP
Commands that connect to a node read HERRINGBONE_URL, HERRINGBONE_TOKEN, HERRINGBONE_CA_FILE, HERRINGBONE_CERT_FILE and HERRINGBONE_KEY_FILE.
.SH FILES
.TP
\fI/etc/herringbone/herringbone.yml\fR
Configuration file of the packaged service.
.TP
\fI/var/lib/herringbone\fR
Data directory of the packaged service.
.SH EXIT STATUS
.TP
0
The command succeeded, or the server shut down cleanly.
.TP
1
An error occurred, or a command such as fsck or migrate\-storage found problems. Standard error says which.
`

// completions ask the program itself what may come next, so they know its commands and flags. A word that
// has only begun is not passed on, unless it is a flag: it would be taken for an argument of run.
var completions = map[string]string{
	"bash": `_herringbone() {
    local cur=${COMP_WORDS[COMP_CWORD]} words=("${COMP_WORDS[@]:1:COMP_CWORD-1}")
    [[ $cur == -* ]] && words+=("$cur")
    COMPREPLY=($(compgen -W "$("${COMP_WORDS[0]}" --completion-bash "${words[@]}")" -- "$cur"))
}
complete -F _herringbone -o default herringbone
`,
	"zsh": `#compdef herringbone
compdef _herringbone herringbone
_herringbone() {
    local -a before=("${(@)words[2,CURRENT-1]}") next
    [[ ${words[CURRENT]} == -* ]] && before+=("${words[CURRENT]}")
    next=(${(f)"$(${words[1]} --completion-bash "${before[@]}")"})
    compadd -a next
    [[ ${words[CURRENT]} == -* ]] || _files
}
if [ "$funcstack[1]" = _herringbone ]; then _herringbone "$@"; fi
`,
	"fish": `function __herringbone_next
    set -l words (commandline -opc)
    set -l current (commandline -ct)
    string match -q -- '-*' $current; or set current
    $words[1] --completion-bash $words[2..-1] $current
end
complete -c herringbone -a '(__herringbone_next)'
`,
}
