package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/alecthomas/kingpin/v2"

	"herringbone/adapter/terminal"
	"herringbone/sql/format"
)

// sqlShell is the command line of herringbone sql.
type sqlShell struct {
	options    terminal.Options
	connection connection
	file       string
}

func (s *sqlShell) register(app *kingpin.Application) *kingpin.CmdClause {
	c := app.Command("sql", "Run SQL queries or open an interactive shell.")
	o := &s.options
	names := make([]string, 0, 7)
	for _, f := range format.Formats() {
		names = append(names, string(f))
	}
	c.Arg("query", "SQL statements, separated by semicolons. If omitted, statements are read from --file or standard input. On a terminal, an interactive shell opens.").StringVar(&o.Query)
	s.connection.register(c)
	s.connection.keepsParameter = anyParameter
	c.Flag("format", "Output format: "+strings.Join(names, ", ")+" or expanded.").Default("pretty").EnumVar(&o.Format, append(names, "expanded")...)
	c.Flag("file", "Read statements from this file.").Short('f').StringVar(&s.file)
	c.Flag("param", "Query parameter: a value for $1, $2 and so on, in order, or name=value for $name. Repeatable.").Short('p').StringsVar(&o.Params)
	c.Flag("timeout", "Query timeout. 0s uses the server's default.").Default("0s").DurationVar(&o.Timeout)
	c.Flag("time-zone", "Time zone for dates, calendar steps and timestamps without an offset, such as Europe/Berlin. The default is UTC.").StringVar(&o.TimeZone)
	return c
}

// run sends the statements. A dialogue handles SIGINT itself and goes on, so it does not
// use ctx, which ends at the first one.
func (s *sqlShell) run(ctx context.Context, stdin *os.File, stdout, stderr io.Writer) (err error) {
	o := s.options
	o.URL = s.connection.url
	o.Out, o.Err, o.In = stdout, stderr, stdin
	o.Progress = terminal.IsTerminal(stderr)
	if o.Client, err = s.connection.client(); err != nil {
		return err
	}
	switch {
	case s.file != "" && o.Query != "":
		return fmt.Errorf("a query and --file cannot be combined")
	case s.file != "":
		f, err := os.Open(s.file)
		if err != nil {
			return fmt.Errorf("--file: %w", err)
		}
		defer f.Close() // Only read.
		o.In = f
	case o.Query == "":
		if info, err := stdin.Stat(); err == nil && info.Mode()&os.ModeCharDevice != 0 {
			o.Interactive, o.HistoryFile = true, terminal.HistoryFile(os.Getenv)
			ctx = context.Background()
		}
	}
	return terminal.Run(ctx, o)
}
