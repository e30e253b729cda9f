package terminal

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/ergochat/readline"
	"github.com/jedib0t/go-pretty/v6/text"

	"herringbone/sql/syntax"
)

const (
	prompt     = "sql> "
	morePrompt = "...> "
)

// errCancelled is why a query ended at Ctrl-C.
var errCancelled = errors.New("cancelled")

// dialogue reads lines from a terminal until Ctrl-D, \q or the end of ctx.
func (s *session) dialogue(ctx context.Context) error {
	rl, err := s.openTerminal(ctx)
	if err != nil {
		return err
	}
	defer rl.Close()
	defer context.AfterFunc(ctx, func() { rl.Close() })()
	s.tell("Using %s. Type \\? for help.", s.opts.URL)
	var sc script
	for ctx.Err() == nil {
		next := prompt
		if sc.pending.Len() > 0 {
			next = morePrompt
		}
		line, err := s.readLine(rl, next)
		switch {
		case errors.Is(err, readline.ErrInterrupt):
			sc.rest()
			continue
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return fmt.Errorf("read from terminal: %w", err)
		}
		if err := s.interruptible(ctx, func(ctx context.Context) error {
			return s.feed(ctx, &sc, line, "")
		}); errors.Is(err, errQuit) {
			return nil
		} else if err != nil {
			s.tell("error: %v", err)
		}
	}
	return nil
}

// editorOutput returns where the prompt goes, and whether the editor can work there, which needs escape sequences.
func (s *session) editorOutput() (_ io.Writer, canEdit bool) {
	out := s.opts.Out
	if s.opts.In == os.Stdin && !IsTerminal(out) {
		out = s.opts.Err
		if !IsTerminal(out) {
			return out, false
		}
	}
	return out, os.Getenv("TERM") != "dumb"
}

func (s *session) readLine(rl *readline.Instance, prompt string) (string, error) {
	if rl.GetConfig().FuncIsTerminal() {
		rl.SetPrompt(prompt)
	} else {
		fmt.Fprint(rl.GetConfig().Stdout, prompt)
	}
	return rl.ReadLine()
}

// interruptible runs f with a context that Ctrl-C ends.
func (s *session) interruptible(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	interrupts := make(chan os.Signal, 1)
	signal.Notify(interrupts, os.Interrupt)
	defer signal.Stop(interrupts)
	go func() {
		select {
		case <-interrupts:
			cancel(errCancelled)
		case <-ctx.Done():
		}
	}()
	err := f(ctx)
	if errors.Is(err, errCancelled) {
		return errCancelled
	}
	return err
}

// openTerminal makes the line editor. Its raw mode is that of the process'
// terminal, so another In (a test's) is taken as it comes.
func (s *session) openTerminal(ctx context.Context) (*readline.Instance, error) {
	if err := makeHistory(s.opts.HistoryFile); err != nil {
		s.tell("command history is disabled: %v", err)
		s.opts.HistoryFile = ""
	}
	out, canEdit := s.editorOutput()
	screen := &cursorAnswerer{in: s.opts.In, out: out}
	config := &readline.Config{
		Stdin:             screen,
		HistoryFile:       s.opts.HistoryFile,
		HistoryLimit:      10_000,
		HistorySearchFold: true,
		AutoComplete:      &completer{session: s, ctx: ctx},
		Stdout:            screen,
		Stderr:            s.opts.Err,
		EOFPrompt:         "\n",
	}
	config.FuncIsTerminal = func() bool { return canEdit }
	if !canEdit || s.opts.In != os.Stdin {
		config.FuncMakeRaw = func() error { return nil }
		config.FuncExitRaw = func() error { return nil }
		config.FuncGetSize = func() (width, height int) { return 80, 24 }
	}
	rl, err := readline.NewFromConfig(config)
	if err != nil {
		return nil, fmt.Errorf("open terminal: %w", err)
	}
	return rl, nil
}

// makeHistory makes the file, which only its owner may read: statements hold
// values.
func makeHistory(name string) error {
	if name == "" {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(name, os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	return f.Close()
}

// statement is one statement of a script, without its semicolon.
type statement struct {
	text string
	line int // Of the script on which it begins, from 1.
}

// script gathers lines until a semicolon ends a statement. Semicolons in quotes,
// dollar quotes and comments end nothing.
type script struct {
	pending strings.Builder
	line    int // Lines added so far.
	from    int // The line on which pending begins.
}

// add takes a line (with or without its line end) and returns the statements
// that it completes.
func (s *script) add(line string) []statement {
	s.line++
	if s.pending.Len() == 0 {
		s.from = s.line
	}
	s.pending.WriteString(strings.TrimRight(line, "\r\n"))
	s.pending.WriteByte('\n')
	text := s.pending.String()
	var out []statement
	start := 0
	for {
		end := semicolon(text, start)
		if end < 0 {
			break
		}
		out = appendStatement(out, text[start:end], s.from+strings.Count(text[:start], "\n"))
		start = end + 1
	}
	if start > 0 {
		s.pending.Reset()
		if rest := strings.TrimLeft(text[start:], " \t\n"); rest != "" {
			s.pending.WriteString(rest)
		}
		s.from = s.line
	}
	if strings.TrimSpace(s.pending.String()) == "" {
		s.pending.Reset()
	}
	return out
}

// rest returns what no semicolon ended, and forgets it.
func (s *script) rest() []statement {
	out := appendStatement(nil, s.pending.String(), s.from)
	s.pending.Reset()
	return out
}

// appendStatement leaves out what holds nothing but space and comments.
func appendStatement(out []statement, text string, line int) []statement {
	trimmed := strings.TrimLeft(text, " \t\r\n")
	line += strings.Count(text[:len(text)-len(trimmed)], "\n")
	trimmed = strings.TrimRight(trimmed, " \t\r\n")
	if blank(trimmed) {
		return out
	}
	return append(out, statement{text: trimmed, line: line})
}

// blank says whether text is only space and comments.
func blank(text string) bool { return len(syntax.Tokens(text)) == 0 }

// semicolon returns where the statement that begins at from ends, or -1.
func semicolon(text string, from int) int {
	for _, t := range syntax.Tokens(text[from:]) {
		if t.Kind == syntax.Other && text[from+t.Start] == ';' {
			return from + t.Start
		}
	}
	return -1
}

const (
	namesAge     = time.Minute     // How long names are taken as known.
	namesTimeout = 2 * time.Second // How long Tab may wait for the node.
	maxNames     = 8 << 20         // Bytes of a list of names.
)

var keywords = strings.Fields(`SELECT FROM WHERE GROUP BY ORDER LIMIT AND OR NOT NULL AS ASC DESC DISTINCT
HAVING JOIN LEFT USING UNION ALL WITH CASE WHEN THEN ELSE END BETWEEN LIKE IN IS OVER PARTITION
EXPLAIN ANALYZE DESCRIBE SUMMARIZE SHOW TABLES INTERVAL time_bucket date_trunc now count sum avg min max
last first arg_max quantile_cont time value samples exemplars
system.metrics system.labels system.files system.partitions system.queries system.views`)

// completer completes the word before the cursor.
type completer struct {
	session *session
	ctx     context.Context // Of the dialogue.
}

// Do implements readline.AutoCompleter: it returns what may follow, and the
// length of the word so far.
func (c *completer) Do(line []rune, pos int) ([][]rune, int) {
	text := string(line[:pos])
	if strings.TrimSpace(text) == "" { // It is indentation, probably pasted. A list of all names would take the next keys for paging.
		return [][]rune{[]rune(" ")}, 0
	}
	word := text[wordStart(text):]
	var out [][]rune
	for _, candidate := range c.candidates(string(line)) {
		if len(candidate) > len(word) && strings.EqualFold(candidate[:len(word)], word) {
			out = append(out, []rune(candidate[len(word):]+" "))
		}
	}
	return out, len([]rune(word))
}

// candidates are keywords, tables, and the columns of tables that line names,
// each as it is written in SQL.
func (c *completer) candidates(line string) []string {
	ctx, cancel := context.WithTimeout(c.ctx, namesTimeout)
	defer cancel()
	out := slices.Clone(keywords)
	for _, table := range c.session.tables(ctx) {
		out = append(out, written(table))
		if strings.Contains(line, table) {
			for _, column := range c.session.columns(ctx, table) {
				out = append(out, written(column))
			}
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// wordStart is where the word at the end of text begins; a quote that is open is
// part of it.
func wordStart(text string) int {
	if strings.Count(text, `"`)%2 == 1 {
		return strings.LastIndexByte(text, '"')
	}
	return strings.LastIndexFunc(text, func(r rune) bool {
		return !(r < 0x80 && isName(byte(r)) || r >= 0x80 || '0' <= r && r <= '9' || r == '.' || r == '\\')
	}) + 1
}

// written quotes a name that SQL would not take as it is.
func written(name string) string {
	for i := range len(name) {
		c := name[i]
		if !(('a' <= c && c <= 'z') || c == '_' || ('A' <= c && c <= 'Z') || i > 0 && '0' <= c && c <= '9') {
			return quoteName(name)
		}
	}
	return name
}

// tables asks the node, at most once in namesAge. A node that does not answer
// has no names: completion is a help, not a result.
func (s *session) tables(ctx context.Context) []string {
	if time.Since(s.names.asked) < namesAge {
		return s.names.tables
	}
	tables, err := s.firstColumn(ctx, "SHOW TABLES")
	if err != nil {
		return s.names.tables
	}
	s.names = names{tables: tables, asked: time.Now(), columns: map[string][]string{}}
	return tables
}

func (s *session) columns(ctx context.Context, table string) []string {
	if columns, ok := s.names.columns[table]; ok {
		return columns
	}
	columns, err := s.firstColumn(ctx, "DESCRIBE "+quoteName(table))
	if err == nil {
		s.names.columns[table] = columns
	}
	return columns
}

// firstColumn returns the texts of an answer's first column.
func (s *session) firstColumn(ctx context.Context, sql string) ([]string, error) {
	body, err := s.client.ask(ctx, sql, "json", nil)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	var answer struct {
		Rows [][]any `json:"rows"`
	}
	if err := json.NewDecoder(io.LimitReader(body, maxNames)).Decode(&answer); err != nil {
		return nil, fmt.Errorf("read response: %w", err)
	}
	var out []string
	for _, row := range answer.Rows {
		if len(row) > 0 {
			if text, ok := row[0].(string); ok {
				out = append(out, text)
			}
		}
	}
	return out, nil
}

// isName reports whether a name can begin with c.
func isName(c byte) bool {
	return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || c == '_' || c >= 0x80
}

// maxCaretLine bounds the part of a long line that is shown.
const maxCaretLine = 100

// caret returns the line of a statement that holds position, numbered, and a
// caret below it; empty if the position is not in the statement.
func caret(sql string, position int) string {
	if position < 0 || position > len(sql) {
		return ""
	}
	start := strings.LastIndexByte(sql[:position], '\n') + 1
	end := len(sql)
	if i := strings.IndexByte(sql[position:], '\n'); i >= 0 {
		end = position + i
	}
	before, after := visible(sql[start:position]), visible(sql[position:end])
	if over := len(before) - maxCaretLine*2/3; over > 0 {
		before = "…" + wholeRunes(before[over:])
	}
	after = text.Snip(after, max(maxCaretLine-text.StringWidth(before), 20), "…")
	label := fmt.Sprintf("LINE %d: ", strings.Count(sql[:start], "\n")+1)
	return label + before + after + "\n" + strings.Repeat(" ", len(label)+text.StringWidth(before)) + "^"
}

// wholeRunes drops the rest of a rune that s was cut in.
func wholeRunes(s string) string {
	for len(s) > 0 && !utf8.RuneStart(s[0]) {
		s = s[1:]
	}
	return s
}

// visible writes what a terminal would act on as an escape, tabs as spaces.
func visible(s string) string {
	var b strings.Builder
	for _, r := range s {
		switch {
		case r == '\t':
			b.WriteByte(' ')
		case unicode.IsPrint(r):
			b.WriteRune(r)
		default:
			quoted := strconv.QuoteRuneToASCII(r)
			b.WriteString(quoted[1 : len(quoted)-1])
		}
	}
	return b.String()
}
