package terminal

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/ipc"

	"herringbone/internal/human"
	"herringbone/sql/format"
	"herringbone/storage/series"
)

// drawn says whether results are drawn here.
func (s *session) drawn() bool { return s.format == expanded || s.format == string(format.Pretty) }

// wireFormat is what the node is asked for.
func (s *session) wireFormat() string {
	if s.drawn() {
		return string(format.Arrow)
	}
	return s.format
}

// checkTerminal keeps bytes that are not text off a terminal.
func (s *session) checkTerminal() error {
	f, ok := s.out.(*os.File)
	if !ok || !format.Format(s.format).Binary() {
		return nil
	}
	if st, err := f.Stat(); err == nil && st.Mode()&os.ModeCharDevice != 0 && st.Name() != os.DevNull {
		return series.Errorf(series.ErrInvalid, "format %s is binary and cannot be shown on a terminal: write it to a file with \\o FILE or > FILE", s.format)
	}
	return nil
}

// render writes an answer to its end.
func (s *session) render(out io.Writer, body io.Reader) error {
	if !s.drawn() {
		if _, err := io.Copy(out, body); err != nil {
			return cutOff(err)
		}
		return nil
	}
	in := &tail{r: body}
	rows, err := ipc.NewReader(in)
	if err != nil {
		return cutOff(err)
	}
	defer rows.Release()
	e, err := format.New(format.Pretty, out, rows.Schema(), format.Options{Expanded: s.format == expanded, MaxWidth: maxWidth(rows.Schema())})
	if err != nil {
		return err
	}
	for rows.Next() {
		if err := e.Write(rows.RecordBatch()); err != nil {
			return err
		}
	}
	if rows.Err() != nil {
		return cutOff(rows.Err())
	}
	if _, err := io.Copy(io.Discard, in); err != nil {
		return cutOff(err)
	}
	if in.last != endOfStream {
		return cutOff(io.ErrUnexpectedEOF)
	}
	return e.Close()
}

// maxWidth is that of the pretty table; the lines of a plan (EXPLAIN) are shown
// whole.
func maxWidth(result *arrow.Schema) int {
	if result.NumFields() == 2 && result.Field(0).Name == "plan_type" {
		return -1
	}
	return format.DefaultMaxWidth
}

// endOfStream is Arrow's end-of-stream marker. Its reader takes any end between two batches
// for the end of the stream, even one that a proxy made of a broken connection.
var endOfStream = [8]byte{0xff, 0xff, 0xff, 0xff}

// tail remembers the last bytes read.
type tail struct {
	r    io.Reader
	last [8]byte
}

func (t *tail) Read(p []byte) (int, error) {
	n, err := t.r.Read(p)
	if n < len(t.last) {
		copy(t.last[:], t.last[n:])
	}
	copy(t.last[max(0, len(t.last)-n):], p[max(0, n-len(t.last)):n])
	return n, err
}

// cutOff is the error of an answer that began well. The node's status line was
// sent before the query failed, so the reason is not in the answer.
func cutOff(err error) error {
	return fmt.Errorf("the response was cut off, so the result shown is incomplete (check the server log or system.queries for the cause): %w", err)
}

func (s *session) show(ctx context.Context, sql string, params []byte) error {
	if err := s.checkTerminal(); err != nil {
		return err
	}
	if s.client.timeout > 0 {
		// The node ends the query; this is for a node that does not answer.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, s.client.timeout+10*time.Second,
			fmt.Errorf("no response from the server 10s after the query timeout of %v", s.client.timeout))
		defer cancel()
	}
	start := time.Now()
	stop := s.showProgress(ctx, sql)
	defer stop()
	body, err := s.client.ask(ctx, sql, s.wireFormat(), params)
	if err != nil {
		return because(ctx, err)
	}
	defer body.Close()
	err = s.render(&firstWrite{s.out, stop}, body)
	stop()
	for _, text := range body.warnings { // After the rows, which would scroll them out of view.
		s.tell("Warning: %s", visible(text))
	}
	if err != nil {
		return because(ctx, err)
	}
	if s.timing {
		fmt.Fprintf(s.opts.Err, "Time: %v\n", time.Since(start).Round(100*time.Microsecond))
	}
	return nil
}

// run sends one statement and shows its answer.
func (s *session) run(ctx context.Context, sql string) error {
	return s.show(ctx, sql, s.client.params)
}

// because says why ctx ended, if that is what stopped the query.
func because(ctx context.Context, err error) error {
	if ctx.Err() == nil {
		return err
	}
	if cause := context.Cause(ctx); !errors.Is(err, cause) {
		return fmt.Errorf("%w: %w", cause, err)
	}
	return err
}

// progressEvery is how often the progress of a query is shown, which a shorter one does
// not have.
const progressEvery = time.Second

// showProgress shows on a terminal how long a statement has been running, and how far the node
// says that it is. stop takes the line away; it may be called again.
func (s *session) showProgress(ctx context.Context, sql string) (stop func()) {
	if !s.opts.Progress {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	began, ended := time.Now(), make(chan struct{})
	go func() {
		defer close(ended)
		tick := time.NewTicker(progressEvery)
		defer tick.Stop()
		for shown := false; ; shown = true {
			select {
			case <-ctx.Done():
				if shown {
					fmt.Fprint(s.opts.Err, "\r\x1b[K")
				}
				return
			case <-tick.C:
				told := s.client.progress(ctx, sql)
				fmt.Fprintf(s.opts.Err, "\r\x1b[K%v%s", time.Since(began).Truncate(time.Second), told)
			}
		}
	}()
	return sync.OnceFunc(func() {
		cancel()
		<-ended
	})
}

// firstWrite calls before ahead of the first write: results stand alone.
type firstWrite struct {
	io.Writer
	before func()
}

func (w *firstWrite) Write(p []byte) (int, error) {
	w.before()
	return w.Writer.Write(p)
}

// active is what a node says of a running query.
type active struct {
	Kind    string `json:"kind"`
	Query   string `json:"query"`
	Rows    int64  `json:"rows"`
	Memory  int64  `json:"memory_bytes"`
	Percent *int64 `json:"percent"`
}

func (a *active) String() string {
	text := ""
	if a.Percent != nil {
		text = fmt.Sprintf(", %d%%", *a.Percent)
	}
	if a.Rows > 0 {
		text += ", " + human.Count(a.Rows, "row")
	}
	if a.Memory > 0 {
		text += ", " + human.Bytes(a.Memory) + " of memory"
	}
	return text
}

// progress returns what the node says of a statement, of equal ones of the newest. It is
// empty if the node says nothing: that is no reason to end the query.
func (c *client) progress(ctx context.Context, sql string) string {
	ctx, cancel := context.WithTimeout(ctx, progressEvery)
	defer cancel()
	address, err := url.JoinPath(c.opts.URL, "/api/v1/status/active_queries")
	if err != nil {
		return ""
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return ""
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return ""
	}
	defer resp.Body.Close()
	var answer struct{ Data struct{ Queries []active } }
	if json.NewDecoder(resp.Body).Decode(&answer) != nil {
		return ""
	}
	text := ""
	for _, q := range answer.Data.Queries {
		if q.Kind == "sql" && strings.TrimSpace(q.Query) == strings.TrimSpace(sql) {
			text = q.String()
		}
	}
	return text
}
