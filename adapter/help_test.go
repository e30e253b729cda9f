package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"herringbone/internal/integrationtest"
)

// TestHelpOfCommands: the help of a command has the flags that it uses, and no others.
func TestHelpOfCommands(t *testing.T) {
	for command, tt := range map[string]struct{ has, lacks []string }{
		"fsck":            {[]string{"--orphans", "--data.dir", "--config.file"}, []string{"--web.listen-address", "--plan"}},
		"sql":             {[]string{"--format", "<query>"}, []string{"--data.dir", "--web."}},
		"config":          {[]string{"--comments", "--storage.retention"}, []string{"--data.dir"}},
		"check-config":    {[]string{"--connect", "--web.listen-address"}, []string{"--log.format"}},
		"catalog rebuild": {[]string{"--data.dir"}, []string{"--web."}},
		"version":         {nil, []string{"--data.dir"}},
	} {
		out, code := runAdapter(append([]string{"help"}, strings.Fields(command)...)...)
		short, _ := runAdapter(append(strings.Fields(command), "--help")...)
		if code != 0 || out != short {
			t.Errorf("help %s: exit code %d, and --help says something else:\n%s", command, code, out)
		}
		out = strings.ReplaceAll(out, "[no-]", "")
		for _, flag := range tt.has {
			if !strings.Contains(out, flag) {
				t.Errorf("help %s lacks %s:\n%s", command, flag, out)
			}
		}
		for _, flag := range tt.lacks {
			if strings.Contains(out, flag) {
				t.Errorf("help %s has %s:\n%s", command, flag, out)
			}
		}
	}
}

// TestVariables: a flag can be a variable, and wins over it; both win over the file.
func TestVariables(t *testing.T) {
	file := filepath.Join(t.TempDir(), "config.yml")
	writeFile(t, file, "storage: {retention: 1d}\nroles: [ingest]\n")
	for want, args := range map[string][]string{"retention: 30d": nil, "retention: 1y": {"--storage.retention=1y"}} {
		cmd := adapterCommand(append([]string{"config"}, args...)...)
		cmd.Env = append(cmd.Env, "HERRINGBONE_CONFIG_FILE="+file, "HERRINGBONE_STORAGE_RETENTION=30d", "HERRINGBONE_ROLES=query")
		out, err := cmd.CombinedOutput()
		if err != nil || !strings.Contains(string(out), want) || !strings.Contains(string(out), "- query") {
			t.Errorf("%v: %v, want %s:\n%s", args, err, want, out)
		}
	}
	if out, code := runAdapter("config", "--storage.retention=soon"); code != 1 || !strings.Contains(out, "--storage.retention") {
		t.Errorf("exit code %d: %s", code, out)
	}
}

// TestCompletion: bash completes commands and flags, and starts no load when it is asked what follows
// bench.
func TestCompletion(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"herringbone": "#!/bin/sh\nexport " + asAdapter + "=1\nexec " + os.Args[0] + ` "$@"` + "\n",
		benchProgram:  "#!/bin/sh\ntouch " + dir + "/started\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for words, want := range map[string]string{"fsc": "fsck", "fsck --orph": "--orphans", "bench wri": ""} {
		script := `source <(herringbone completion bash); COMP_WORDS=(herringbone ` + words + `); COMP_CWORD=$((${#COMP_WORDS[@]} - 1)); _herringbone; echo "${COMPREPLY[@]}"`
		cmd := exec.Command("bash", "-c", script)
		cmd.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"))
		if out, err := cmd.CombinedOutput(); err != nil || strings.TrimSpace(string(out)) != want {
			t.Errorf("%s: %q, %v, want %q", words, out, err, want)
		}
	}
	if _, err := os.Stat(filepath.Join(dir, "started")); err == nil {
		t.Error("completion has started the program for load")
	}
	for shell, want := range map[string]string{"zsh": "#compdef herringbone", "fish": "complete -c herringbone"} {
		if out, code := runAdapter("completion", shell); code != 0 || !strings.Contains(out, want) {
			t.Errorf("%s: exit code %d:\n%s", shell, code, out)
		}
	}
}

// TestManual: man reads the page without a complaint.
func TestManual(t *testing.T) {
	page := filepath.Join(t.TempDir(), "herringbone.1")
	out, code := runAdapter("--help-man")
	writeFile(t, page, out)
	for _, want := range []string{".SH NAME\nherringbone \\- ", ".SH EXIT STATUS", `\fB\-\-data.dir\fR`} {
		if code != 0 || !strings.Contains(out, want) {
			t.Errorf("exit code %d, the page lacks %q", code, want)
		}
	}
	t.Run("groff", func(t *testing.T) {
		integrationtest.Needs(t, "groff")
		if warnings, err := exec.Command("groff", "-man", "-ww", "-z", page).CombinedOutput(); err != nil || len(warnings) > 0 {
			t.Errorf("groff: %v\n%s", err, warnings)
		}
	})
}

// The top-level help has an example, then the commands in groups, then the server flags.
func TestTopLevelHelp(t *testing.T) {
	out, _ := runAdapter("--help")
	rest := out
	for _, part := range []string{"Examples:", "Server commands:", "\n  run ", "Offline maintenance commands:", "\n  fsck ", "Server flags:", "--web.listen-address"} {
		var found bool
		if _, rest, found = strings.Cut(rest, part); !found {
			t.Fatalf("%q is missing or out of order:\n%s", part, out)
		}
	}
	for _, c := range newCommandLine().app.Model().Commands {
		if !strings.Contains(out, "\n  "+c.Name+" ") {
			t.Errorf("the command %s is not listed", c.Name)
		}
	}
}

// A flag that accepts a fixed set of values lists them in its help.
func TestFlagsListTheirValues(t *testing.T) {
	app := newCommandLine().app.Model()
	enums := 0
	for _, c := range app.FlattenedCommands() {
		for _, f := range relevantFlags(app, c) {
			// kingpin reveals the values only in this error.
			list, isEnum := strings.CutPrefix(fmt.Sprint(f.Value.Set("?")), "enum value must be one of ")
			if !isEnum {
				continue
			}
			enums++
			for value := range strings.SplitSeq(strings.TrimSuffix(list, ", got '?'"), ",") {
				if !strings.Contains(f.Help, value) {
					t.Errorf("%s --%s: the help does not list %q", c.FullCommand, f.Name, value)
				}
			}
		}
	}
	if enums == 0 {
		t.Error("found no flag with a fixed set of values")
	}
}

func TestPrometheusRetentionFlag(t *testing.T) {
	t.Parallel()
	wantOutput(t, 0, "retention: 90d", "config", "--storage.tsdb.retention.time=90d")
	wantOutput(t, 1, "set only one", "config", "--storage.tsdb.retention.time=90d", "--storage.retention=1y")
}
