package terminal

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"herringbone/sql/format"
	"herringbone/sql/syntax"
	"herringbone/storage/series"
)

// This file is the client of POST /api/v1/sql: one statement, a script, or a
// dialogue at a terminal.
//
// Life story: Run reads statements (from Options.Query, or line by line from
// Options.In until a semicolon ends one) and sends them one by one. What is shown
// to people is fetched as an Arrow stream and drawn here, so that its width and
// \x are the client's own business; every other format is passed on byte for byte
// as it streams in. An answer that was cut off is an error, never a result.
//
// At a terminal, lines that begin with a backslash are commands of the shell (\?
// lists them), Ctrl-C ends the running query by closing its request, Ctrl-D ends
// the shell, Tab completes names of tables and columns.
//
// Nothing is kept between statements but the settings; the node sees independent
// requests. Run starts goroutines only for the terminal and ends them.

// Run answers the statements of o until there are no more, one fails (not in a
// dialogue) or ctx ends. Errors of a statement are *Error or a broken answer's;
// their text is for people and may have several lines.
//
// A dialogue takes SIGINT for itself while a query runs: ctx must not end by it.
func Run(ctx context.Context, o Options) (err error) {
	if o.URL == "" {
		o.URL = DefaultURL
	}
	if err := o.validate(); err != nil {
		return err
	}
	s := &session{opts: o, out: o.Out, timing: o.Interactive}
	if s.format, err = checkFormat(o.Format); err != nil {
		return err
	}
	if s.client, err = newClient(o); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.closeFile()) }()
	switch {
	case o.Interactive:
		return s.dialogue(ctx)
	case o.Query != "":
		return s.runScript(ctx, strings.NewReader(o.Query), "")
	}
	return s.runScript(ctx, o.In, "")
}

// DefaultURL is where a node listens by default.
const DefaultURL = "http://127.0.0.1:9201"

// Options say what to ask, whom and how.
type Options struct {
	URL   string // Of the node, without /api/v1/sql; empty is DefaultURL.
	Query string // Statements; empty: they are read from In.

	// Format is one of sql/format's, or expanded; empty is pretty.
	Format string
	// Params are the values of $1, $2 … or, written name=value, of $name. Numbers,
	// true, false and null are meant as such, 'quoted' text never is.
	Params []string
	// Timeout is how long a query may run; 0 leaves it to the node.
	Timeout time.Duration
	// TimeZone is the time zone of the statements, or empty for UTC.
	TimeZone string

	Client *http.Client // nil: http.DefaultTransport, no timeout of its own.

	In       io.Reader
	Out, Err io.Writer
	// Progress: Err is a terminal, on which is shown how far a long query is.
	Progress bool

	// Interactive: In is a terminal. Errors are then shown and the shell goes on;
	// otherwise the first one ends it.
	Interactive bool
	// HistoryFile keeps the lines of the dialogue; empty keeps none. Its directory
	// is made if need be.
	HistoryFile string
}

func (o Options) validate() error {
	u, err := url.Parse(o.URL)
	switch {
	case err != nil:
		return series.Errorf(series.ErrInvalid, "invalid URL: %w", err)
	case u.Scheme != "http" && u.Scheme != "https" || u.Host == "":
		return series.Errorf(series.ErrInvalid, "invalid URL %q: must start with http:// or https:// and include a host", o.URL)
	case o.Timeout < 0:
		return series.Errorf(series.ErrInvalid, "timeout %v must not be negative", o.Timeout)
	case o.Query != "" && o.Interactive:
		return series.Errorf(series.ErrInvalid, "a query cannot be combined with an interactive session")
	}
	return nil
}

// expanded is the pretty format with a line a value.
const expanded = "expanded"

// checkFormat returns name as the shell knows it.
func checkFormat(name string) (string, error) {
	if name == "" {
		return string(format.Pretty), nil
	}
	if strings.EqualFold(name, expanded) {
		return expanded, nil
	}
	f, err := format.Parse(name)
	if err != nil {
		return "", fmt.Errorf("%w (or %s)", err, expanded)
	}
	return string(f), nil
}

// HistoryFile is where the dialogue's history belongs by the XDG rules; getenv is
// os.Getenv. It is empty if there is no home directory.
func HistoryFile(getenv func(string) string) string {
	state := getenv("XDG_STATE_HOME")
	if !filepath.IsAbs(state) {
		home := getenv("HOME")
		if home == "" {
			return ""
		}
		state = filepath.Join(home, ".local", "state")
	}
	return filepath.Join(state, "herringbone", "sql_history")
}

// session is the state of one Run.
type session struct {
	opts   Options
	client *client
	names  names

	format string
	timing bool
	out    io.Writer // Where results go.
	file   *os.File  // Of \o, or nil.
	depth  int       // Of \i in \i.
}

// errQuit ends the shell.
var errQuit = errors.New("quit")

// openFile sends the results that follow to a file, or to Out again if name is empty.
func (s *session) openFile(name string) error {
	if err := s.closeFile(); err != nil || name == "" {
		return err
	}
	f, err := os.Create(name)
	if err != nil {
		return series.Errorf(series.ErrInvalid, "%w", err)
	}
	s.file, s.out = f, f
	return nil
}

func (s *session) closeFile() error {
	if s.file == nil {
		return nil
	}
	f := s.file
	s.file, s.out = nil, s.opts.Out
	return f.Close()
}

// names are the tables and columns that the node told, for completion.
type names struct {
	tables  []string
	asked   time.Time
	columns map[string][]string
}

const help = `\d          list tables                \timing       toggle query timing
\d name     describe a table           \format name  json, jsonl, csv, arrow, parquet, pretty
\df         list files                 \x            toggle expanded output
\l          list labels                \o [file]     write results to a file, or stop
\dt         list tables                \i file       run statements from a file
\?          show this help             \q            quit
exit, quit and help also work without a backslash. End statements with a semicolon.
Ctrl-C cancels the running query, Ctrl-D exits, and Tab completes names.
`

// command runs a line that begins with a backslash.
func (s *session) command(ctx context.Context, line string) error {
	name, arg, _ := strings.Cut(line, " ")
	arg = strings.TrimSuffix(strings.TrimSpace(arg), ";")
	switch strings.TrimSuffix(name, ";") {
	case `\d`, `\dt`:
		if arg != "" {
			return s.show(ctx, "DESCRIBE "+tableName(arg), nil)
		}
		return s.show(ctx, "SHOW TABLES", nil)
	case `\df`:
		return s.show(ctx, "SELECT * FROM system.files", nil)
	case `\l`:
		return s.show(ctx, "SELECT * FROM system.labels", nil)
	case `\timing`:
		s.timing = !s.timing
		s.tell("Timing is %s.", onOff(s.timing))
	case `\x`:
		return s.toggleExpanded()
	case `\format`:
		return s.setFormat(arg)
	case `\o`:
		return s.openFile(arg)
	case `\i`:
		return s.include(ctx, arg)
	case `\?`, `\h`, `\help`:
		fmt.Fprint(s.opts.Err, help)
	case `\q`, `\quit`:
		return errQuit
	default:
		return series.Errorf(series.ErrInvalid, `unknown command %s: type \? for help`, visible(name))
	}
	return nil
}

// tell says something about the shell itself, apart from results.
func (s *session) tell(format string, args ...any) {
	fmt.Fprintln(s.opts.Err, Escape(fmt.Sprintf(format, args...)))
}

// Escape makes a message safe to print, and keeps its lines. Errors can quote label values, which any writer chooses.
func Escape(message string) string {
	lines := strings.Split(message, "\n")
	for i, line := range lines {
		lines[i] = visible(line)
	}
	return strings.Join(lines, "\n")
}

func onOff(b bool) string {
	if b {
		return "on"
	}
	return "off"
}

func (s *session) toggleExpanded() error {
	if s.format == expanded {
		return s.setFormat("pretty")
	}
	return s.setFormat(expanded)
}

func (s *session) setFormat(name string) error {
	if name == "" {
		s.tell("Output format is %s.", s.format)
		return nil
	}
	f, err := checkFormat(name)
	if err != nil {
		return err
	}
	s.format = f
	s.tell("Output format is %s.", s.format)
	return nil
}

// maxDepth bounds files that include each other.
const maxDepth = 16

func (s *session) include(ctx context.Context, name string) error {
	if name == "" {
		return series.Errorf(series.ErrInvalid, `\i requires a file name`)
	}
	if s.depth == maxDepth {
		return series.Errorf(series.ErrInvalid, `\i %s: includes are nested more than %d levels deep`, name, maxDepth)
	}
	f, err := os.Open(filepath.Clean(name))
	if err != nil {
		return series.Errorf(series.ErrInvalid, "%w", err)
	}
	defer f.Close()
	s.depth++
	defer func() { s.depth-- }()
	return s.runScript(ctx, f, name)
}

// tableName quotes what a person wrote as a table: a quoted name as it is,
// system.x and metric.x by their parts, anything else whole.
func tableName(arg string) string {
	if strings.Contains(arg, `"`) {
		return arg
	}
	for _, schema := range []string{"system", "metric", "information_schema"} {
		if rest, ok := strings.CutPrefix(arg, schema+"."); ok {
			return schema + "." + quoteName(rest)
		}
	}
	return quoteName(arg)
}

func quoteName(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }

// maxLine bounds a line of a script: the node takes no longer statements anyway.
const maxLine = 4 << 20

// runScript runs the statements and commands of r, named for messages, and stops
// at the first error.
func (s *session) runScript(ctx context.Context, r io.Reader, name string) error {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxLine)
	var sc script
	for lines.Scan() {
		if err := s.feed(ctx, &sc, lines.Text(), name); err != nil {
			if errors.Is(err, errQuit) {
				return nil
			}
			return err
		}
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("read statements: %w", err)
	}
	return s.runAll(ctx, sc.rest(), name, sc.line > 1)
}

// feed takes one line: a command, or a part of a statement. Where a person types, an unfinished
// statement does not keep them from leaving or from getting help.
func (s *session) feed(ctx context.Context, sc *script, line, name string) error {
	word, slash := wordOf(line), strings.HasPrefix(strings.TrimSpace(line), `\`)
	typed := s.opts.Interactive && name == ""
	switch begun := sc.pending.String(); {
	case word != "" && (begun == "" || typed && (slash || !isPart(begun))):
		sc.line++
		return s.command(ctx, word)
	case begun == "" && slash:
		sc.line++
		return s.command(ctx, strings.TrimSpace(line))
	}
	err := s.runAll(ctx, sc.add(line), name, sc.line > 1)
	if word != "" && typed && sc.pending.Len() > 0 {
		s.tell(`%s was added to the current statement. Use \q to quit, \? for help, or Ctrl-C to discard the statement.`, strings.TrimSpace(line))
	}
	return err
}

// runAll runs statements one after the other; its error says where the script
// was if it had several lines.
func (s *session) runAll(ctx context.Context, statements []statement, name string, manyLines bool) error {
	for _, st := range statements {
		err := s.run(ctx, st.text)
		switch {
		case err == nil:
		case name != "":
			return fmt.Errorf("%s:%d: %w", name, st.line, err)
		case manyLines && !s.opts.Interactive:
			return fmt.Errorf("statement at line %d: %w", st.line, err)
		default:
			return err
		}
	}
	return nil
}

// client sends statements to a node.
type client struct {
	http    *http.Client
	url     string
	opts    Options
	params  json.RawMessage // null if there are none.
	timeout time.Duration
}

func newClient(o Options) (*client, error) {
	c := &client{http: o.Client, opts: o, timeout: o.Timeout}
	if c.http == nil {
		c.http = &http.Client{}
	}
	var err error
	if c.url, err = url.JoinPath(o.URL, "/api/v1/sql"); err != nil {
		return nil, series.Errorf(series.ErrInvalid, "URL %q: %w", o.URL, err)
	}
	c.params, err = encodeParams(o.Params)
	return c, err
}

// question is the body of a request.
type question struct {
	Query    string          `json:"query"`
	Params   json.RawMessage `json:"params,omitempty"`
	Format   string          `json:"format"`
	Timeout  string          `json:"timeout,omitempty"`
	TimeZone string          `json:"time_zone,omitempty"`
}

// ask sends a statement and returns the answer's body, which the caller closes.
// Reading it to its end without an error means that it is whole. The transport
// asks for gzip and decodes it.
func (c *client) ask(ctx context.Context, sql, format string, params json.RawMessage) (*response, error) {
	q := question{Query: sql, Params: params, Format: format, TimeZone: c.opts.TimeZone}
	if c.timeout > 0 {
		q.Timeout = c.timeout.String()
	}
	body, err := json.Marshal(q)
	if err != nil {
		return nil, fmt.Errorf("encode request: %w", err)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url, bytes.NewReader(body))
	if err != nil {
		return nil, fmt.Errorf("create request: %w", err)
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, fmt.Errorf("request to %s failed: %w", c.opts.URL, plainError(err))
	}
	if resp.StatusCode != http.StatusOK {
		defer resp.Body.Close()
		return nil, readFailure(resp, sql)
	}
	if endless(resp) {
		resp.Body.Close()
		return nil, fmt.Errorf("the response from %s may be incomplete: it has neither a content length nor an end-of-stream marker", c.opts.URL)
	}
	return &response{resp.Body, warningsIn(resp.Header)}, nil
}

// response is the body of a successful response, and its warnings.
type response struct {
	io.ReadCloser
	warnings []string
}

var quotedText = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)

// warningsIn returns the texts of the Warning headers. A proxy may have joined them with commas.
func warningsIn(h http.Header) []string {
	texts := quotedText.FindAllString(strings.Join(h.Values("Warning"), ","), -1)
	for i, quoted := range texts {
		if text, err := strconv.Unquote(quoted); err == nil {
			texts[i] = text
		}
	}
	return texts
}

// endless says whether the end of the body looks like a broken connection.
func endless(resp *http.Response) bool {
	return resp.ProtoMajor == 1 && resp.ContentLength < 0 && len(resp.TransferEncoding) == 0 && !resp.Uncompressed
}

// plainError drops the method and URL that the HTTP client puts in front.
func plainError(err error) error {
	if u, ok := errors.AsType[*url.Error](err); ok {
		return u.Err
	}
	return err
}

// Error is a node's refusal of a statement.
type Error struct {
	Status    int // Of HTTP.
	Text      string
	Statement string
	Position  int // In bytes of Statement; -1 is unknown.
}

// Error has the line of the statement and a caret under the position behind it,
// if the position is known.
func (e *Error) Error() string {
	text := e.Text
	if place := caret(e.Statement, e.Position); place != "" {
		text += "\n" + place
	}
	return text
}

// maxFailure bounds what is read of an error's body.
const maxFailure = 64 << 10

func readFailure(resp *http.Response, sql string) error {
	e := &Error{Status: resp.StatusCode, Statement: sql, Position: -1}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxFailure))
	var f struct {
		Error    string `json:"error"`
		Position *int   `json:"position"`
	}
	if err == nil && json.Unmarshal(body, &f) == nil && f.Error != "" {
		e.Text = f.Error
		if f.Position != nil {
			e.Position = *f.Position
		}
		return e
	}
	e.Text = resp.Status
	if line, _, _ := strings.Cut(strings.TrimSpace(string(body)), "\n"); line == http.StatusText(http.StatusUnauthorized) {
		e.Text += ": check --username and --password-file, or --bearer-token-file"
	} else if line != "" {
		e.Text += ": " + visible(line)
	}
	return e
}

var (
	namedParam  = regexp.MustCompile(`^([A-Za-z_][A-Za-z0-9_]*)=(?s)(.*)$`)
	numberParam = regexp.MustCompile(`^-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][-+]?[0-9]+)?$`)
)

// encodeParams makes a JSON array of values, or an object of name=value.
func encodeParams(params []string) (json.RawMessage, error) {
	var list []json.RawMessage
	named := map[string]json.RawMessage{}
	for _, p := range params {
		m := namedParam.FindStringSubmatch(p)
		if m == nil {
			list = append(list, encodeParam(p))
			continue
		}
		if named[m[1]] != nil {
			return nil, series.Errorf(series.ErrInvalid, "parameter %s is specified twice", m[1])
		}
		named[m[1]] = encodeParam(m[2])
	}
	switch {
	case len(list) > 0 && len(named) > 0:
		return nil, series.Errorf(series.ErrInvalid, "parameters must be all named or all positional (put a value that contains = in single quotes)")
	case len(list) > 0:
		return json.Marshal(list)
	case len(named) > 0:
		return json.Marshal(named)
	}
	return nil, nil
}

// encodeParam keeps the digits of numbers as they are.
func encodeParam(v string) json.RawMessage {
	switch {
	case v == "true", v == "false", v == "null", numberParam.MatchString(v):
		return json.RawMessage(v)
	case len(v) >= 2 && v[0] == '\'' && v[len(v)-1] == '\'':
		v = strings.ReplaceAll(v[1:len(v)-1], "''", "'")
	}
	text, _ := json.Marshal(v) // A string.
	return text
}

// words are what people type alone on a line to leave or to get help, and the command that each is.
var words = map[string]string{
	"exit": `\q`, "quit": `\q`, `\q`: `\q`,
	"help": `\?`, `\?`: `\?`,
}

// wordOf returns the command that a line is as a whole, or "".
func wordOf(line string) string {
	return words[strings.ToLower(strings.TrimSpace(strings.TrimRight(line, "; \t\r\n")))]
}

// beforeNames are the keywords after which a statement goes on with a name or a value.
var beforeNames = map[string]bool{
	"select": true, "distinct": true, "as": true, "from": true, "join": true, "on": true, "using": true,
	"where": true, "and": true, "or": true, "not": true, "by": true, "having": true, "qualify": true,
	"in": true, "like": true, "ilike": true, "between": true, "is": true, "case": true, "when": true,
	"then": true, "else": true, "over": true, "table": true, "describe": true, "with": true,
}

// isPart says whether a word alone on the next line is a part of the statement that text begins: text
// ends within quotes or a comment, or with what no statement ends with.
func isPart(text string) bool {
	if semicolon(text+"\n;", 0) < 0 {
		return true
	}
	tokens := syntax.Tokens(text)
	if len(tokens) == 0 {
		return false
	}
	last := tokens[len(tokens)-1]
	switch word := text[last.Start:last.End]; last.Kind {
	case syntax.Word:
		return beforeNames[strings.ToLower(word)]
	case syntax.Other:
		// A star is more often all columns than a product.
		return strings.Contains(",(.=<>+-/%|", word)
	}
	return false
}
