package terminal

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/google/go-cmp/cmp"

	"herringbone/sql/format"
	"herringbone/storage/series"
)

// node answers as a Herringbone node does, one row a statement: its text.
type node struct {
	*httptest.Server
	mu    sync.Mutex
	asked []question
	began chan struct{} // A query called SLEEP began,
	ended chan struct{} // and its request ended.
}

func newNode(t *testing.T) *node {
	n := &node{began: make(chan struct{}, 1), ended: make(chan struct{}, 1)}
	n.Server = httptest.NewServer(http.HandlerFunc(n.serve))
	t.Cleanup(n.Close)
	return n
}

func (n *node) serve(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/api/v1/status/active_queries" {
		fmt.Fprint(w, `{"status":"success","data":{"queries":[{"kind":"promql","query":"LONG","rows":1},{"kind":"sql","query":"LONG","rows":7,"percent":42},{"kind":"sql","query":"x"}]}}`)
		return
	}
	var q question
	d := json.NewDecoder(r.Body)
	d.DisallowUnknownFields()
	if err := d.Decode(&q); err != nil || r.URL.Path != "/api/v1/sql" || r.Method != http.MethodPost || r.Header.Get("Content-Type") != "application/json" {
		http.Error(w, fmt.Sprintf("%s %s: %v", r.Method, r.URL, err), http.StatusNotFound)
		return
	}
	n.mu.Lock()
	n.asked = append(n.asked, q)
	n.mu.Unlock()
	switch {
	case strings.Contains(q.Query, "FRM"):
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprintf(w, `{"status":"error","errorType":"bad_data","error":"syntax error at or near \"FRM\"","position":%d}`, strings.Index(q.Query, "FRM"))
	case q.Query == "WARN":
		w.Header().Add("Warning", `199 herringbone "a \"b\", \u00e9", 199 herringbone "joined"`)
		w.Header().Add("Warning", `199 herringbone "\x1b[31m"`)
		n.answer(w, r, q, func() {})
	case q.Query == "OVERLOAD":
		http.Error(w, "try \x1b[31m later", http.StatusServiceUnavailable)
	case q.Query == "SLEEP":
		w.WriteHeader(http.StatusOK)
		_ = http.NewResponseController(w).Flush()
		n.began <- struct{}{}
		<-r.Context().Done()
		n.ended <- struct{}{}
	case q.Query == "LONG":
		select {
		case <-n.ended: // Whoever waits has seen enough.
		case <-r.Context().Done():
		}
		n.answer(w, r, q, func() {})
	case strings.HasPrefix(q.Query, "CUT"):
		n.answer(w, r, q, func() { panic(http.ErrAbortHandler) })
	default:
		n.answer(w, r, q, func() {})
	}
}

func TestMessagesAreEscaped(t *testing.T) {
	var out strings.Builder
	s := &session{opts: Options{Err: &out}}
	s.tell("error: %v", errors.New("cannot convert '\x1b]0;a\a\r'\nSELECT é\n       ^"))
	if want := `error: cannot convert '\x1b]0;a\a\r'` + "\nSELECT é\n       ^\n"; out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}

// answer writes two batches; between runs between them.
func (n *node) answer(w http.ResponseWriter, r *http.Request, q question, between func()) {
	f, err := format.Parse(q.Format)
	if err != nil {
		panic(err)
	}
	var out io.Writer = w
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		w.Header().Set("Content-Encoding", "gzip")
		zw := gzip.NewWriter(w)
		defer zw.Close()
		out = zw
	}
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema([]arrow.Field{{Name: "name", Type: arrow.BinaryTypes.String}}, nil))
	e, err := format.New(f, out, b.Schema(), format.Options{})
	if err != nil {
		panic(err)
	}
	for i, text := range []string{q.Query, "second"} {
		b.Field(0).(*array.StringBuilder).Append(text)
		if err := e.Write(b.NewRecordBatch()); err != nil {
			return
		}
		if i == 0 {
			if zw, ok := out.(*gzip.Writer); ok {
				zw.Flush()
			}
			_ = http.NewResponseController(w).Flush()
			between()
		}
	}
	if q.Query == "NOMARK" {
		return
	}
	if err := e.Close(); err != nil {
		return
	}
}

func (n *node) queries() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	var out []string
	for _, q := range n.asked {
		out = append(out, q.Query)
	}
	return out
}

func run(o Options) (string, string, error) {
	var out, errs bytes.Buffer
	o.Out, o.Err = &out, &errs
	err := Run(context.Background(), o)
	return out.String(), errs.String(), err
}

func TestRequest(t *testing.T) {
	n := newNode(t)
	out, _, err := run(Options{
		URL: n.URL + "/", Query: "SELECT 'é'", Format: "CSV", Timeout: 1500e6,
		Params: []string{"9223372036854775807", "1.50", "true", "text", "'1'", "null", "'it''s a=b'"},
	})
	if err != nil || out != "name\r\nSELECT 'é'\r\nsecond\r\n" {
		t.Errorf("%q %v", out, err)
	}
	q := n.asked[0]
	if string(q.Params) != `[9223372036854775807,1.50,true,"text","1",null,"it's a=b"]` || q.Timeout != "1.5s" || q.Format != "csv" {
		t.Errorf("%+v %s", q, q.Params)
	}
	if _, _, err := run(Options{URL: n.URL, Query: "SELECT $a", Params: []string{"a=1", "b=x=y"}}); err != nil {
		t.Error(err)
	}
	if q := n.asked[1]; string(q.Params) != `{"a":1,"b":"x=y"}` || q.Format != "arrow" {
		t.Errorf("%+v %s", q, q.Params)
	}
	for _, o := range []Options{
		{URL: "ftp://x"}, {Format: "xml"}, {Params: []string{"a=1", "2"}}, {Params: []string{"a=1", "a=2"}}, {Timeout: -1},
	} {
		o.Query = "SELECT 1"
		if _, _, err := run(o); !errors.Is(err, series.ErrInvalid) {
			t.Errorf("%+v: %v", o, err)
		}
	}
}

func TestWarningsGoToStandardError(t *testing.T) {
	n := newNode(t)
	const want = "Warning: a \"b\", é\nWarning: joined\nWarning: \\x1b[31m\n"
	for _, format := range []string{"csv", "pretty"} {
		out, errs, err := run(Options{URL: n.URL, Query: "WARN; SELECT 1", Format: format})
		if err != nil || errs != want || strings.Contains(out, "Warning") {
			t.Errorf("%s: output %q, standard error %q, %v", format, out, errs, err)
		}
	}
}

// seen is a terminal that says when a text was written to it.
type seen struct {
	bytes.Buffer
	text  string
	found func()
}

func (s *seen) Write(p []byte) (int, error) {
	n, err := s.Buffer.Write(p)
	if strings.Contains(s.String(), s.text) {
		s.found()
	}
	return n, err
}

// On a terminal a long query shows how far the node says that it is, and the line is taken away
// before the result comes. Elsewhere nothing is shown.
func TestProgress(t *testing.T) {
	n := newNode(t)
	for _, terminal := range []bool{true, false} {
		out := &seen{text: "LONG", found: func() {}}
		err := &seen{text: "s, 42%, 7 rows", found: sync.OnceFunc(func() { n.ended <- struct{}{} })}
		if !terminal {
			n.ended <- struct{}{}
		}
		out.found = func() {
			if terminal && !strings.HasSuffix(err.String(), "\r\x1b[K") {
				t.Errorf("the result came while there was %q", err.String())
			}
		}
		if err := Run(t.Context(), Options{URL: n.URL, Query: "LONG", Out: out, Err: err, Progress: terminal}); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(out.String(), "LONG") || terminal != (err.Len() > 0) {
			t.Errorf("terminal %v: %q, %q", terminal, out.String(), err.String())
		}
	}
}

func TestErrorsHaveACaret(t *testing.T) {
	n := newNode(t)
	_, _, err := run(Options{URL: n.URL, Query: "SELECT 1;\nSELECT\t'日本', x,\n  y FRM t;\nSELECT 3"})
	want := "statement at line 2: syntax error at or near \"FRM\"\nLINE 2:   y FRM t\n            ^"
	if err == nil || err.Error() != want {
		t.Errorf("%v, want\n%s", err, want)
	}
	if got := n.queries(); len(got) != 2 {
		t.Errorf("a script goes on after an error: %q", got)
	}
	_, _, err = run(Options{URL: n.URL, Query: "SELECT '日本' FRM"})
	if want := "LINE 1: SELECT '日本' FRM\n                      ^"; err == nil || !strings.HasSuffix(err.Error(), want) {
		t.Errorf("%v", err)
	}
	long := "SELECT '" + strings.Repeat("é", 500) + "' FRM t WHERE " + strings.Repeat("x", 500)
	_, _, err = run(Options{URL: n.URL, Query: long})
	lines := strings.Split(err.Error(), "\n")
	if len(lines) != 3 || len(lines[1]) > 250 || []rune(lines[1])[len([]rune(lines[2]))-1] != 'F' {
		t.Errorf("%v", err)
	}
	var e *Error
	_, _, err = run(Options{URL: n.URL, Query: "OVERLOAD"})
	if !errors.As(err, &e) || e.Status != 503 || e.Error() != `503 Service Unavailable: try \x1b[31m later` {
		t.Errorf("%v", err)
	}
	n.Close()
	if _, _, err := run(Options{URL: n.URL, Query: "SELECT 1"}); err == nil || !strings.Contains(err.Error(), "connection refused") {
		t.Errorf("%v", err)
	}
}

// TestCutOff: a part of an answer never looks whole, in any format, compressed
// or not.
func TestCutOff(t *testing.T) {
	n := newNode(t)
	for _, f := range []string{"", "expanded", "json", "jsonl", "csv", "arrow", "parquet"} {
		for _, plain := range []bool{false, true} {
			o := Options{URL: n.URL, Query: "CUT", Format: f, Client: &http.Client{Transport: &http.Transport{DisableCompression: plain}}}
			out, _, err := run(o)
			if err == nil || !strings.Contains(err.Error(), "cut off") || strings.Contains(out, "rows)") {
				t.Errorf("%q plain=%v: %q %v", f, plain, out, err)
			}
		}
	}
	// A proxy that makes a normal end of a broken connection is found out by
	// Arrow's end-of-stream marker.
	if _, _, err := run(Options{URL: n.URL, Query: "NOMARK"}); err == nil || !strings.Contains(err.Error(), "cut off") {
		t.Errorf("no end-of-stream marker: %v", err)
	}
	// Without a length and without chunks, a broken connection is a normal end.
	old := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		c, buf, err := http.NewResponseController(w).Hijack()
		if err != nil {
			panic(err)
		}
		fmt.Fprint(buf, "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\na,b\r\n1,")
		buf.Flush()
		c.Close()
	}))
	defer old.Close()
	if out, _, err := run(Options{URL: old.URL, Query: "SELECT 1", Format: "csv"}); err == nil {
		t.Errorf("%q", out)
	}
}

func TestSplit(t *testing.T) {
	for _, c := range []struct {
		in   string
		want []statement
	}{
		{"SELECT 1", []statement{{"SELECT 1", 1}}},
		{";; SELECT 1 ; ;SELECT 2;", []statement{{"SELECT 1", 1}, {"SELECT 2", 1}}},
		{"SELECT ';' || '''; '; SELECT \";\"\"\" FROM t", []statement{{"SELECT ';' || '''; '", 1}, {"SELECT \";\"\"\" FROM t", 1}}},
		{"-- a; b\nSELECT 1 -- c;\n;\nSELECT 2", []statement{{"-- a; b\nSELECT 1 -- c;", 1}, {"SELECT 2", 4}}},
		{"/* ; /* ; */ ; */ SELECT 1; /* only; a comment */", []statement{{"/* ; /* ; */ ; */ SELECT 1", 1}}},
		{"SELECT $$a;b$$; SELECT $x$ ; $$ ; $x$, $1; SELECT $2", []statement{{"SELECT $$a;b$$", 1}, {"SELECT $x$ ; $$ ; $x$, $1", 1}, {"SELECT $2", 1}}},
		{`SELECT E'\';', e'\\'; SELECT 'a\'; SELECT type'x\'`, []statement{{`SELECT E'\';', e'\\'`, 1}, {`SELECT 'a\'`, 1}, {`SELECT type'x\'`, 1}}},
		{"SELECT a$b$;SELECT c$b$", []statement{{"SELECT a$b$", 1}, {"SELECT c$b$", 1}}},
		{"\n\nSELECT 'a\n;\nb'\r\n;", []statement{{"SELECT 'a\n;\nb'", 3}}},
		{"SELECT 'open; SELECT 2", []statement{{"SELECT 'open; SELECT 2", 1}}},
	} {
		var sc script
		var got []statement
		for line := range strings.Lines(c.in) {
			got = append(got, sc.add(line)...)
		}
		got = append(got, sc.rest()...)
		if diff := cmp.Diff(c.want, got, cmp.AllowUnexported(statement{})); diff != "" {
			t.Errorf("%q: %s", c.in, diff)
		}
	}
}

func TestScriptCommands(t *testing.T) {
	n := newNode(t)
	dir := t.TempDir()
	included, result := filepath.Join(dir, "more.sql"), filepath.Join(dir, "out.jsonl")
	if err := os.WriteFile(included, []byte("SELECT 'inc';\nSELECT\nFRM"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, errs, err := run(Options{URL: n.URL, In: strings.NewReader(strings.Join([]string{
		`\d`, `\d node:"x`, `\d a:b"`, `\d system.files`, `\d up`, `\df`, `\l`,
		`\format jsonl`, `\o ` + result, "SELECT 1;", `\o`, `\i ` + included, "SELECT 'never';",
	}, "\n"))})
	if err == nil || !strings.Contains(err.Error(), included+":2: syntax error") {
		t.Errorf("%v", err)
	}
	want := []string{"SHOW TABLES", `DESCRIBE node:"x`, `DESCRIBE a:b"`, `DESCRIBE system."files"`, `DESCRIBE "up"`,
		"SELECT * FROM system.files", "SELECT * FROM system.labels", "SELECT 1", "SELECT 'inc'", "SELECT\nFRM"}
	if diff := cmp.Diff(want, n.queries()); diff != "" {
		t.Error(diff)
	}
	if got, err := os.ReadFile(result); err != nil || string(got) != `{"name":"SELECT 1"}`+"\n"+`{"name":"second"}`+"\n" {
		t.Errorf("%q %v", got, err)
	}
	if errs != "Output format is jsonl.\n" {
		t.Errorf("%q", errs)
	}
	if _, _, err := run(Options{URL: n.URL, In: strings.NewReader(`\nothing`)}); !errors.Is(err, series.ErrInvalid) {
		t.Errorf("%v", err)
	}
	if err := os.WriteFile(included, []byte(`\i `+included), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, _, err := run(Options{URL: n.URL, In: strings.NewReader(`\i ` + included)}); !errors.Is(err, series.ErrInvalid) {
		t.Errorf("%v", err)
	}
}

// terminal is both ends of a dialogue.
type terminal struct {
	t    *testing.T
	keys *io.PipeWriter
	mu   sync.Mutex
	cond *sync.Cond
	seen bytes.Buffer
	done chan error
}

func (tm *terminal) Write(p []byte) (int, error) {
	tm.mu.Lock()
	defer tm.mu.Unlock()
	tm.seen.Write(p)
	tm.cond.Broadcast()
	return len(p), nil
}

// expect waits until text is shown, and forgets what was shown up to it.
func (tm *terminal) expect(text string) {
	tm.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	defer context.AfterFunc(ctx, tm.cond.Broadcast)()
	tm.mu.Lock()
	defer tm.mu.Unlock()
	for {
		if i := strings.Index(tm.seen.String(), text); i >= 0 {
			tm.seen.Next(i + len(text))
			return
		}
		if ctx.Err() != nil {
			tm.t.Fatalf("%q is not shown, but %q", text, tm.seen.String())
		}
		tm.cond.Wait()
	}
}

func (tm *terminal) typed(text string) {
	tm.t.Helper()
	if _, err := io.WriteString(tm.keys, text); err != nil {
		tm.t.Fatal(err)
	}
}

// openDialogue starts a shell at a terminal and waits for its first prompt.
func openDialogue(t *testing.T, o Options) *terminal {
	t.Helper()
	return openDialogueOn(t, "xterm", o)
}

func openDialogueOn(t *testing.T, term string, o Options) *terminal {
	t.Helper()
	t.Setenv("TERM", term)
	keysRead, keys := io.Pipe()
	t.Cleanup(func() { keys.Close() })
	tm := &terminal{t: t, keys: keys, done: make(chan error, 1)}
	tm.cond = sync.NewCond(&tm.mu)
	o.In, o.Out, o.Err, o.Interactive = keysRead, tm, tm, true
	go func() { tm.done <- Run(context.Background(), o) }()
	tm.expect("sql> ")
	return tm
}

// quits waits for the end of the shell.
func (tm *terminal) quits() {
	tm.t.Helper()
	select {
	case err := <-tm.done:
		if err != nil {
			tm.t.Error(err)
		}
	case <-time.After(20 * time.Second):
		tm.t.Fatalf("the shell goes on, and shows %q", tm.seen.String())
	}
}

func TestWordsThatLeave(t *testing.T) {
	n := newNode(t)
	for _, typed := range []string{
		"exit\n", " QUIT ; \n", "\\Q\n", "exit;\n",
		"SELECT * FROM t\nexit\n", "SELECT 1\n Quit;\n", "SELECT *\nexit\n", "-- nothing yet\nexit\n",
		"SELECT 1,\n\\q\n", "SELECT 'open\n\\q ;\n",
	} {
		tm := openDialogue(t, Options{URL: n.URL})
		tm.typed(typed)
		tm.quits()
	}
	if got := n.queries(); len(got) > 0 {
		t.Errorf("the node was asked %q", got)
	}
}

func TestDumbTerminal(t *testing.T) {
	tm := openDialogueOn(t, "dumb", Options{URL: newNode(t).URL})
	tm.typed("SELECT 1\n")
	tm.expect("...> ")
	tm.typed(";\nexit\n")
	tm.quits()
	if shown := tm.seen.String(); !strings.Contains(shown, "(2 rows)") || strings.Contains(shown, "\x1b") {
		t.Errorf("the terminal shows %q", shown)
	}
}

func TestWordsInStatements(t *testing.T) {
	n := newNode(t)
	tm := openDialogue(t, Options{URL: n.URL})
	tm.typed("SELECT 1\nHELP\n")
	tm.expect("list tables")
	tm.expect("...> ")
	tm.typed("AS help;\n")
	tm.expect("(2 rows)")
	tm.typed("SELECT a,\nexit\n")
	tm.expect("exit was added to the current statement")
	tm.typed("FROM doors;\n")
	tm.expect("(2 rows)")
	tm.typed("SELECT 1 AS\nquit;\n")
	tm.expect("(2 rows)")
	tm.typed("SELECT 'a\nexit\n';\n")
	tm.expect("(2 rows)")
	tm.typed("exit\n")
	tm.quits()
	want := []string{"SELECT 1\nAS help", "SELECT a,\nexit\nFROM doors", "SELECT 1 AS\nquit", "SELECT 'a\nexit\n'"}
	if diff := cmp.Diff(want, n.queries()); diff != "" {
		t.Error(diff)
	}
	// Nobody waits at a script: there a word is the end or help only where a statement could begin.
	if _, _, err := run(Options{URL: n.URL, In: strings.NewReader("SELECT 2\nexit;\nEXIT\nSELECT 3;")}); err != nil {
		t.Error(err)
	}
	if got := n.queries()[len(want):]; !slices.Equal(got, []string{"SELECT 2\nexit"}) {
		t.Errorf("%q", got)
	}
}

func TestDialogue(t *testing.T) {
	n := newNode(t)
	history := filepath.Join(t.TempDir(), "state", "sql_history")
	tm := openDialogue(t, Options{URL: n.URL, HistoryFile: history})
	tm.typed("SELECT ';'\n")
	tm.expect("...> ")
	tm.typed("FROM t; SELECT 2;\n")
	tm.expect("│ SELECT 2 │")
	tm.expect("(2 rows)")
	tm.expect("Time: ")
	tm.typed("SELECT FRM;\n")
	tm.expect("error: syntax error")
	tm.typed("\\x\nSELECT 3;\n")
	tm.expect("name │ SELECT 3\n")
	// Ctrl-C ends the query, not the shell.
	tm.typed("SLEEP;\n")
	<-n.began
	if err := syscall.Kill(os.Getpid(), syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	tm.expect("error: cancelled\n")
	<-n.ended
	// The node's table is "SHOW TABLES", its column DESCRIBE "SHOW TABLES".
	tm.typed("SELECT 1 FROM \"SHO\t;\n")
	tm.expect("second\n")
	tm.typed("\x04")
	tm.quits()
	if got := n.queries(); got[0] != "SELECT ';'\nFROM t" || got[1] != "SELECT 2" || !slices.Contains(got, `SELECT 1 FROM "SHOW TABLES"`) {
		t.Errorf("%q", got)
	}
	kept, err := os.ReadFile(history)
	if st, statErr := os.Stat(history); err != nil || statErr != nil || st.Mode().Perm() != 0o600 || !strings.Contains(string(kept), "FROM t; SELECT 2;\n") {
		t.Errorf("%q %v %v", kept, err, st)
	}
}

func TestRedirectedDialogueHasNoEditor(t *testing.T) {
	var results, messages strings.Builder
	s := &session{opts: Options{In: os.Stdin, Out: &results, Err: &messages}}
	if out, canEdit := s.editorOutput(); canEdit || out != &messages {
		t.Errorf("the prompt goes to the results: %t, editing: %t", out == &results, canEdit)
	}
}

func TestComplete(t *testing.T) {
	n := newNode(t)
	s := &session{opts: Options{URL: n.URL}}
	s.client, _ = newClient(s.opts)
	c := &completer{session: s, ctx: t.Context()}
	for _, tt := range []struct {
		line string
		want []string
	}{
		{"sel", []string{"ECT "}},
		{"SELECT * FROM system.f", []string{"iles "}},
		{`SELECT * FROM "SHO`, []string{`W TABLES" `}},
		{`SELECT sec`, []string{"ond "}},
		{`SELECT x FROM "SHOW TABLES" WHERE "DE`, []string{`SCRIBE ""SHOW TABLES""" `}},
		{"", []string{" "}},
		{" ", []string{" "}},
	} {
		var got []string
		suffixes, _ := c.Do([]rune(tt.line), len([]rune(tt.line)))
		for _, s := range suffixes {
			got = append(got, string(s))
		}
		if diff := cmp.Diff(tt.want, got); diff != "" {
			t.Errorf("%q: %s", tt.line, diff)
		}
	}
	if got := n.queries(); len(got) != 2 {
		t.Errorf("names are asked for again: %q", got)
	}
}

func TestHistoryFile(t *testing.T) {
	for _, c := range [][3]string{{"/state", "/home/x", "/state/herringbone/sql_history"}, {"", "/home/x", "/home/x/.local/state/herringbone/sql_history"}, {"", "", ""}} {
		env := map[string]string{"XDG_STATE_HOME": c[0], "HOME": c[1]}
		if got := HistoryFile(func(k string) string { return env[k] }); got != c[2] {
			t.Errorf("%v: %s", c, got)
		}
	}
}
