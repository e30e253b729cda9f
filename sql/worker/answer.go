package worker

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"herringbone/internal/human"
	"herringbone/internal/instrument"
	"herringbone/internal/work"
	"herringbone/sql/duck"
	"herringbone/storage/queries"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// answer is a running request of a session.
type answer struct {
	session *Session
	ctx     context.Context
	stop    func() bool // Takes back the cancel at the end of ctx.
	span    instrument.Span

	mu    sync.Mutex // Guards timer and over.
	timer *time.Timer
	over  bool
}

// cancel asks the child to stop, and kills it if it does not. It runs at the end
// of ctx, beside whatever the session does.
func (a *answer) cancel() {
	p := a.session.proc
	a.mu.Lock()
	if !a.over {
		a.timer = time.AfterFunc(a.session.pool.opts.KillAfter, func() { p.kill("deadline") })
	}
	a.mu.Unlock()
	if !p.writing.TryLock() {
		// A message is on its way and the child does not take it. Half of it would
		// be the end of the protocol, so let it be the end of the child.
		p.kill("deadline")
		return
	}
	defer p.writing.Unlock()
	_ = p.sock.SetWriteDeadline(time.Now().Add(cancelPatience))
	if p.Send(duck.KindCancel, nil) != nil {
		p.kill("deadline")
	}
}

// cancelPatience is how long the socket may take to accept a cancel.
const cancelPatience = 100 * time.Millisecond

func wrapContext(err error) error { return fmt.Errorf("SQL process: %w", err) }

// write sends one message.
func (a *answer) write(k duck.Kind, payload []byte) error {
	p := a.session.proc
	p.writing.Lock()
	defer p.writing.Unlock()
	return p.Send(k, payload)
}

// load sends rows. An error is write's own; what happens to the child shows in
// finish.
func (a *answer) load(write func(io.Writer) error) error {
	out := &rowsWriter{answer: a}
	err := write(out)
	if out.err != nil {
		return nil // The child does not listen any more.
	}
	reason := []byte(nil)
	if err != nil {
		reason = append([]byte("sender failed: "), err.Error()...)
	}
	_ = a.write(duck.KindEnd, reason)
	return err
}

// rowsWriter sends what is written as rows.
type rowsWriter struct {
	*answer
	err error
}

// Write implements io.Writer.
func (w *rowsWriter) Write(b []byte) (int, error) {
	for piece := range slices.Chunk(b, duck.MaxFrame) {
		if err := w.ctx.Err(); err != nil {
			return 0, err
		}
		if w.err == nil {
			w.err = w.write(duck.KindRows, piece)
		}
		if w.err != nil {
			return 0, w.err
		}
	}
	return len(b), nil
}

// next returns the next message of the answer: meta, body or ok. All else is an
// error, and every error is the end of the answer.
func (a *answer) next(hint int) (duck.Kind, []byte, error) { return a.nextInto(hint, nil) }

// nextInto is next that uses memory again.
func (a *answer) nextInto(hint int, into []byte) (duck.Kind, []byte, error) {
	k, payload, err := a.session.proc.ReceiveInto(duck.FromChild, hint, into)
	for err == nil && k == duck.KindProgress && len(payload) == 1 {
		queries.Of(a.ctx).Progressed(int(payload[0]))
		k, payload, err = a.session.proc.ReceiveInto(duck.FromChild, hint, into)
	}
	switch {
	case err != nil:
		return 0, nil, a.fail(err)
	case k == duck.KindFail:
		e := &duck.Error{}
		if err := json.Unmarshal(payload, e); err != nil {
			return 0, nil, a.fail(duck.ErrProtocol)
		}
		if !e.User() {
			a.session.unfit = true
		}
		return 0, nil, a.end(e)
	case k == duck.KindOK:
		return k, payload, a.end(nil)
	}
	return k, payload, nil
}

// finish reads an answer of one message.
func (a *answer) finish() ([]byte, error) {
	k, payload, err := a.next(0)
	if err == nil && k != duck.KindOK {
		err = a.fail(duck.ErrProtocol)
	}
	return payload, err
}

// end is the regular end of an answer. If ctx ended meanwhile, a cancel is on its
// way to the child, which must not meet the next request.
func (a *answer) end(err error) error {
	a.mu.Lock()
	again := a.over
	a.over = true
	if a.timer != nil {
		a.timer.Stop()
	}
	a.mu.Unlock()
	if !again {
		a.span.End(err)
	}
	if again || a.stop() {
		return err
	}
	a.session.broken = a.ctx.Err()
	if err == nil {
		return nil
	}
	return wrapContext(a.ctx.Err())
}

// fail ends an answer after the socket broke or the child sent what makes no sense. The
// child is dead after it.
func (a *answer) fail(err error) error {
	s := a.session
	cause := causeProtocol
	if !errors.Is(err, duck.ErrProtocol) {
		cause = ""
	}
	switch {
	case cause == "" && !errors.Is(err, os.ErrDeadlineExceeded):
		// Its end comes, or came, by itself: wait for it to get to know the reason.
		select {
		case <-s.proc.ended:
		case <-time.After(s.pool.opts.KillAfter):
			s.proc.kill(string(CauseCrash))
		}
	default:
		s.proc.kill(string(causeProtocol))
	}
	died := s.proc.died()
	if cause != "" {
		died.Cause = cause
	}
	_ = a.end(nil)
	if err := a.ctx.Err(); err != nil {
		s.broken = err
		return wrapContext(err)
	}
	s.broken = died
	return died
}

// abandon ends an answer that nobody reads to its end: by ending the child.
// Reading on could take as long as the query.
func (a *answer) abandon() {
	a.mu.Lock()
	over := a.over
	a.mu.Unlock()
	if over {
		return
	}
	s := a.session
	s.proc.kill("replaced")
	_ = a.end(nil)
	s.broken = errors.Join(s.broken, errAbandoned)
}

// errAbandoned: the rows of the last query were not read to their end.
var errAbandoned = errors.New("the query was closed before its rows were read")

// QueryOptions bound one result.
type QueryOptions struct {
	MaxRows  int64  // 0: no limit.
	RowsBy   string // The key of the configuration that says so, for people.
	MaxBytes int64  // Of Arrow rows, as they come from the child; 0: no limit.
	// Buffer makes Query wait for the end of the result, or its first MiB, so that
	// the errors of most queries come before their first row.
	Buffer bool
	// Relay says that the rows will be relayed: the child need not join small
	// batches, which is for those who decode them.
	Relay bool
	// Rename returns the name under which a column is reported. If it is nil, columns keep DuckDB's names.
	Rename func(name string) string
	// ColumnsOnly returns the schema without running the statement, which must have no parameters.
	ColumnsOnly bool
}

// bufferBytes is what Query reads ahead with QueryOptions.Buffer.
const bufferBytes = 1 << 20

// Rows is the result of a query, as it comes.
//
// Ownership: a batch is valid until the next Next or Close.
type Rows struct {
	answer *answer
	reader *ipc.Reader
	schema *arrow.Schema // That of reader, after QueryOptions.Rename.
	opts   QueryOptions

	ahead []arrow.RecordBatch // Read by Query, not yet by Next.
	batch arrow.RecordBatch
	rows  int64
	bytes int64
	body  []byte // Of the last message. After a batch has been read, that is the batch and not a dictionary.
	spare []byte // Memory that the next message may overwrite.
	done  bool
	err   error
}

// Query runs one statement. It returns when the columns are known: the first rows
// are there, or the end is.
func (s *Session) Query(ctx context.Context, sql string, params duck.Params, o QueryOptions) (*Rows, error) {
	q, err := duck.NewQuestion(sql, params)
	if err != nil {
		return nil, err
	}
	q.Apart, q.ColumnsOnly = o.Relay, o.ColumnsOnly
	text, err := json.Marshal(q)
	if err != nil {
		return nil, err
	}
	s.pool.m.queries.Inc()
	a, err := s.begin(ctx, duck.KindQuery, text)
	if err != nil {
		return nil, err
	}
	return newRows(a, o)
}

// newRows reads the columns of an answer, and with QueryOptions.Buffer more.
func newRows(a *answer, o QueryOptions) (_ *Rows, err error) {
	r := &Rows{answer: a, opts: o}
	r.reader, err = ipc.NewReaderFromMessageReader(messages{r}, ipc.WithAllocator(&boundedMemory{}))
	if err != nil {
		if r.err = r.cause(err); r.err == nil {
			r.err = a.fail(fmt.Errorf("no columns: %w", duck.ErrProtocol))
		}
		r.Close()
		return nil, r.err
	}
	r.schema = renamed(r.reader.Schema(), o.Rename)
	if o.Buffer {
		r.readAhead()
	}
	if r.err != nil && len(r.ahead) == 0 {
		r.Close()
		return nil, r.err
	}
	return r, nil
}

// renamed returns schema itself if no name changes.
func renamed(schema *arrow.Schema, rename func(string) string) *arrow.Schema {
	if rename == nil {
		return schema
	}
	fields, changed := schema.Fields(), false
	for i, f := range fields {
		fields[i].Name = rename(f.Name)
		changed = changed || fields[i].Name != f.Name
	}
	if !changed {
		return schema
	}
	metadata := schema.Metadata()
	return arrow.NewSchema(fields, &metadata)
}

func (r *Rows) readAhead() {
	for r.bytes < bufferBytes && r.fetch() {
		r.ahead = append(r.ahead, r.batch)
		r.batch = nil
	}
	if r.err != nil {
		r.dropAhead()
	}
}

func (r *Rows) dropAhead() {
	for _, b := range r.ahead {
		b.Release()
	}
	r.ahead = nil
}

// Schema returns the columns.
func (r *Rows) Schema() *arrow.Schema { return r.schema }

// Batch returns the rows that Next has fetched.
func (r *Rows) Batch() arrow.RecordBatch { return r.batch }

// Err returns why Next returned false: nil at the end of the rows, an error that
// wraps series.ErrLimit at a limit; else see Session.
func (r *Rows) Err() error { return r.err }

// Rows returns how many rows have come so far.
func (r *Rows) Rows() int64 { return r.rows }

// Bytes returns how many bytes of Arrow rows have come so far.
func (r *Rows) Bytes() int64 { return r.bytes }

// Next fetches the next batch.
func (r *Rows) Next() bool {
	if r.batch != nil {
		r.batch.Release()
		r.batch = nil
	}
	if len(r.ahead) > 0 {
		r.batch, r.ahead = r.ahead[0], r.ahead[1:]
		return true
	}
	return r.fetch()
}

// NextInPlace is Next for a caller that keeps nothing of a batch, not even a string. It reuses the memory of the
// previous batch, so that a large result leaves no garbage.
func (r *Rows) NextInPlace() bool {
	if len(r.ahead) == 0 && r.batch != nil {
		r.spare = r.body
	}
	return r.Next()
}

// fetch reads a batch from the child.
func (r *Rows) fetch() bool {
	if r.done || r.err != nil {
		return false
	}
	b, err := r.decode()
	if err == nil && b == nil {
		r.done = true
		return false
	}
	if err == nil {
		r.rows += b.NumRows()
		r.batch = b
		err = r.checkLimits()
	}
	if err != nil {
		r.err = err
		return false
	}
	return true
}

// decode makes a batch of the next messages, nil at the end. What a child sends
// may be made to make the decoder panic.
func (r *Rows) decode() (b arrow.RecordBatch, err error) {
	defer func() {
		if cause := recover(); cause != nil {
			b, err = nil, r.answer.fail(fmt.Errorf("decode rows: %v: %w", cause, duck.ErrProtocol))
		}
	}()
	if !r.reader.Next() {
		if err := r.reader.Err(); err != nil && !errors.Is(err, io.EOF) {
			return nil, r.cause(err)
		}
		return nil, nil
	}
	b = r.reader.RecordBatch()
	if err := checkRows(b); err != nil {
		return nil, r.answer.fail(fmt.Errorf("%w: %w", err, duck.ErrProtocol))
	}
	if r.schema != r.reader.Schema() {
		return array.NewRecordBatch(r.schema, b.Columns(), b.NumRows()), nil
	}
	b.Retain()
	return b, nil
}

// cause returns why the reader failed: what the child or the socket said, which
// came first, or else that the bytes made no sense.
func (r *Rows) cause(err error) error {
	switch {
	case r.err != nil:
		return r.err
	case r.done:
		return nil
	}
	return r.answer.fail(fmt.Errorf("%w: %w", err, duck.ErrProtocol))
}

func (r *Rows) checkLimits() error {
	limit := func(name, by string, got, most int64, format func(int64) string) error {
		if most == 0 || got <= most {
			return nil
		}
		r.answer.session.pool.m.limits.WithLabelValues(name).Inc()
		return series.Errorf(series.ErrLimit, "the result exceeds the limit of %s (%s)", format(most), by)
	}
	return errors.Join(
		limit("rows", cmp.Or(r.opts.RowsBy, "sql.max_rows"), r.rows, r.opts.MaxRows, func(n int64) string { return human.Count(n, "row") }),
		limit("bytes", "sql.max_bytes", r.bytes, r.opts.MaxBytes, human.Bytes[int64]),
	)
}

// Close ends the query. In the middle of the rows, that ends the child, too. It
// may be called twice.
func (r *Rows) Close() {
	if r.batch != nil {
		r.batch.Release()
		r.batch = nil
	}
	r.dropAhead()
	if r.reader != nil {
		r.reader.Release()
		r.reader = nil
	}
	a := r.answer
	if a == nil {
		return
	}
	r.answer = nil
	m := a.session.pool.m
	m.rows.Add(float64(r.rows))
	m.bytes.Add(float64(r.bytes))
	a.abandon()
}

// messages reads Arrow messages out of the answer; it implements
// ipc.MessageReader.
type messages struct{ *Rows }

// Retain implements ipc.MessageReader.
func (messages) Retain() {}

// Release implements ipc.MessageReader.
func (messages) Release() {}

// Message implements ipc.MessageReader.
func (m messages) Message() (*ipc.Message, error) {
	raw, err := m.read(rawMessage{body: m.spare}) // Its memory becomes the batch's.
	m.spare = nil
	if err != nil {
		return nil, err
	}
	return ipc.NewMessage(memory.NewBufferBytes(raw.meta), memory.NewBufferBytes(raw.body)), nil
}

// rawMessage is an Arrow message whose metadata was verified.
type rawMessage struct{ meta, body []byte }

// read returns the next message, in the memory of raw; the end is io.EOF.
func (m messages) read(raw rawMessage) (_ rawMessage, err error) {
	if m.done || m.Rows.err != nil {
		return raw, io.EOF
	}
	if raw.meta, err = m.part(duck.KindMeta, 0, raw.meta); err != nil {
		return raw, err
	}
	if err := checkMetadata(raw.meta); err != nil {
		m.Rows.err = m.answer.fail(fmt.Errorf("%w: %w", err, duck.ErrProtocol))
		return raw, m.Rows.err
	}
	if raw.body, err = m.part(duck.KindBody, len(m.body), raw.body); err != nil {
		return raw, err
	}
	m.body = raw.body
	m.bytes += int64(len(raw.body))
	return raw, nil
}

// part returns a message of the wanted kind. The end of the answer is io.EOF.
func (m messages) part(want duck.Kind, hint int, into []byte) ([]byte, error) {
	k, payload, err := m.answer.nextInto(hint, into)
	switch {
	case err != nil:
		m.Rows.err = err
		return nil, err
	case k == duck.KindOK:
		m.done = true
		return nil, io.EOF
	case k != want:
		m.Rows.err = m.answer.fail(duck.ErrProtocol)
		return nil, m.Rows.err
	}
	return payload, nil
}

// boundedMemory refuses what no batch of ours needs. The reader takes sizes from
// the child at their word.
type boundedMemory struct{ memory.GoAllocator }

// Allocate implements memory.Allocator.
func (b *boundedMemory) Allocate(size int) []byte {
	if size < 0 || size > duck.MaxBody {
		panic(fmt.Sprintf("batch requests %d bytes", size))
	}
	return b.GoAllocator.Allocate(size)
}

// Reallocate implements memory.Allocator.
func (b *boundedMemory) Reallocate(size int, old []byte) []byte {
	if size < 0 || size > duck.MaxBody {
		panic(fmt.Sprintf("batch requests %d bytes", size))
	}
	return b.GoAllocator.Reallocate(size, old)
}

// Relay writes all rows to w as an Arrow IPC stream, without decoding them: a client
// that wants Arrow gets what the child wrote. seen is called with the rows and bytes
// of each batch; its error ends the rows. Relay is used instead of Next.
//
// The metadata of each message are checked, its body is not: a child that its query
// has taken over could send that client rows that make no sense.
func (r *Rows) Relay(w io.Writer, seen func(rows, bytes int64) error) error {
	if len(r.ahead) > 0 || r.rows > 0 {
		panic("BUG: rows were read before they are relayed")
	}
	schema := ipc.GetSchemaPayload(r.schema, memory.DefaultAllocator)
	defer schema.Release()
	if _, err := schema.WritePayload(w); err != nil {
		return fmt.Errorf("write Arrow schema: %w", err)
	}
	var raw rawMessage
	var err error
	for {
		raw, err = messages{r}.read(raw)
		if err == io.EOF && r.err == nil {
			break
		}
		if err != nil {
			r.err = r.cause(err)
			return r.err
		}
		rows := rowsOf(raw.meta)
		r.rows += rows
		if r.err = seen(rows, int64(len(raw.body))); r.err != nil {
			return r.err
		}
		if r.err = r.checkLimits(); r.err != nil {
			return r.err
		}
		if err := writeMessage(w, raw); err != nil {
			return fmt.Errorf("write Arrow batch: %w", err)
		}
	}
	_, err = w.Write([]byte{0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0})
	return err
}

// writeMessage writes an encapsulated message: a continuation marker, the length of the
// metadata with their padding, the metadata, the body.
func writeMessage(w io.Writer, raw rawMessage) error {
	padded := (len(raw.meta) + 7) / 8 * 8
	head := make([]byte, 8+padded)
	binary.LittleEndian.PutUint32(head, 0xffffffff)
	binary.LittleEndian.PutUint32(head[4:], uint32(padded))
	copy(head[8:], raw.meta)
	if _, err := w.Write(head); err != nil {
		return err
	}
	_, err := w.Write(raw.body)
	return err
}

// Take waits for a child for a query of tenant. The caller closes the session.
//
// Errors wrap series.ErrOverload when too many wait already, or (with the
// context's error) when ctx ended before a child was free; series.ErrNotReady
// when children cannot be started or Run has ended.
func (p *Pool) Take(ctx context.Context, tenant series.Tenant) (*Session, error) {
	begin := time.Now()
	if err := p.slot(ctx, tenant); err != nil {
		p.m.refused.Inc()
		return nil, fmt.Errorf("wait for an SQL process: %w", err)
	}
	proc, err := p.pick(ctx, tenant)
	if err != nil {
		p.slots.Release(tenant, 1)
		p.m.refused.Inc()
		return nil, fmt.Errorf("wait for an SQL process: %w", err)
	}
	p.m.wait.Observe(time.Since(begin).Seconds())
	return &Session{pool: p, tenant: tenant, proc: proc, before: work.ProcessCPU(proc.cmd.Process.Pid)}, nil
}

// slot waits for the right to a child. A tenant of which nobody waits may always do so: others may have filled the
// queue.
func (p *Pool) slot(ctx context.Context, tenant series.Tenant) error {
	if p.slots.TryAcquire(tenant, 1) {
		return nil
	}
	own, _ := p.slots.Waiting(tenant)
	if n := p.queue(1); n > p.opts.Queue && (own > 0 || p.opts.Queue == 0) {
		p.queue(-1)
		return series.Errorf(status.ErrSaturated, "the SQL queue is full (%d running, %d waiting); try again later", p.opts.Children, n-1)
	}
	defer p.queue(-1)
	if err := p.slots.Acquire(ctx, tenant, 1); err != nil {
		return series.Errorf(status.ErrSaturated, "%w", err)
	}
	return nil
}

func (p *Pool) queue(n int) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting += n
	p.m.waiting.Set(float64(p.waiting))
	return p.waiting
}

// pick waits for an idle child of tenant, or of nobody.
func (p *Pool) pick(ctx context.Context, tenant series.Tenant) (*process, error) {
	waits := false
	wait := func(now bool) { // p.mu is held.
		switch {
		case now && !waits:
			p.picking++
		case waits && !now:
			p.picking--
		}
		waits = now
	}
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		wait(false)
	}()
	for {
		p.mu.Lock()
		proc, changed, err := p.choose(tenant), p.changed, p.startErr
		stopped, comes := p.stopped, p.comes(tenant)
		wait(proc == nil)
		p.mu.Unlock()
		p.nudge()
		switch {
		case proc != nil:
			return proc, nil
		case stopped:
			return nil, series.Errorf(series.ErrNotReady, "the node is shutting down")
		case err != nil && !comes:
			return nil, series.Errorf(series.ErrNotReady, "%w", err)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, series.Errorf(status.ErrSaturated, "%w", ctx.Err())
		}
	}
}

// comes reports whether there is a child that tenant can have when it is ready.
func (p *Pool) comes(tenant series.Tenant) bool {
	for proc := range p.all {
		if proc.tenant == tenant || proc.tenant == "" {
			return true
		}
	}
	return false
}

// choose takes a child out of idle: the tenant's most recent one, else a fresh
// one. A child never gets a second tenant. A tenant that has as many children as
// it can use waits for one that is being reset: that is shorter than the start of
// the next fresh one would be.
func (p *Pool) choose(tenant series.Tenant) *process {
	owned := 0
	for proc := range p.all {
		if proc.tenant == tenant {
			owned++
		}
	}
	best := -1
	for i, proc := range p.idle {
		fresh := proc.tenant == "" && owned < p.opts.Children
		if proc.tenant == tenant || (fresh && best < 0) {
			best = i
		}
	}
	if best < 0 {
		return nil
	}
	proc := p.idle[best]
	p.idle = append(p.idle[:best], p.idle[best+1:]...)
	proc.tenant = tenant
	proc.uses++
	p.state("idle", -1)
	p.state("busy", 1)
	return proc
}
