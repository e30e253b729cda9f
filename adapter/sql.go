package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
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

// connection is how a command reaches a node.
type connection struct {
	url          string
	headers      []string
	username     string
	passwordFile string
	tokenFile    string
}

func (c *connection) register(command *kingpin.CmdClause) {
	command.Flag("url", "Base URL of the node.").Default(terminal.DefaultURL).StringVar(&c.url)
	command.Flag("header", "HTTP header to send with each request, as 'Name: value'. Repeatable.").Short('H').StringsVar(&c.headers)
	command.Flag("username", "Username for basic authentication.").StringVar(&c.username)
	command.Flag("password-file", "File that contains the password for basic authentication.").PlaceHolder("FILE").StringVar(&c.passwordFile)
	command.Flag("bearer-token-file", "File that contains a bearer token.").PlaceHolder("FILE").StringVar(&c.tokenFile)
}

// authorize sets the headers of a request.
func (c *connection) authorize(r *http.Request) error {
	h, err := parseHeaders(c.headers)
	if err != nil {
		return err
	}
	password, err := secret(c.passwordFile)
	if err != nil {
		return err
	}
	token, err := secret(c.tokenFile)
	if err != nil {
		return err
	}
	r.Header = h
	switch {
	case token != "":
		h.Set("Authorization", "Bearer "+token)
	case c.username != "":
		r.SetBasicAuth(c.username, password)
	}
	return nil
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
	c.Flag("format", "Output format: "+strings.Join(names, ", ")+" or expanded.").Default("pretty").EnumVar(&o.Format, append(names, "expanded")...)
	c.Flag("file", "Read statements from this file.").Short('f').StringVar(&s.file)
	c.Flag("param", "Query parameter: a value for $1, $2 and so on, in order, or name=value for $name. Repeatable.").Short('p').StringsVar(&o.Params)
	c.Flag("timeout", "Query timeout. 0s uses the server's default.").Default("0s").DurationVar(&o.Timeout)
	return c
}

// run sends the statements. A dialogue handles SIGINT itself and goes on, so it does not
// use ctx, which ends at the first one.
func (s *sqlShell) run(ctx context.Context, stdin *os.File, stdout, stderr io.Writer) (err error) {
	o := s.options
	o.URL, o.Username = s.connection.url, s.connection.username
	o.Out, o.Err, o.In = stdout, stderr, stdin
	o.Progress = terminal.IsTerminal(stderr)
	if o.Header, err = parseHeaders(s.connection.headers); err != nil {
		return err
	}
	if o.Password, err = secret(s.connection.passwordFile); err != nil {
		return err
	}
	if o.BearerToken, err = secret(s.connection.tokenFile); err != nil {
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

func parseHeaders(list []string) (http.Header, error) {
	h := http.Header{}
	for _, line := range list {
		name, value, ok := strings.Cut(line, ":")
		if !ok || strings.TrimSpace(name) == "" {
			return nil, fmt.Errorf("invalid --header %q: expected 'Name: value'", line)
		}
		h.Add(strings.TrimSpace(name), strings.TrimSpace(value))
	}
	return h, nil
}

// secret is the content of a file without the end of its line.
func secret(file string) (string, error) {
	if file == "" {
		return "", nil
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return "", fmt.Errorf("read credentials file: %w", err)
	}
	return strings.TrimRight(string(text), "\r\n"), nil
}
