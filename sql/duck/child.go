package duck

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"sync"
	"syscall"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"herringbone/internal/human"
)

// This file is the process that runs SQL: a copy of the node's binary in a cage.
//
// Main builds the cage, opens DuckDB, says that it is ready, and then serves one
// request after the other until the socket ends. Rows go out as Arrow
// messages, and between them how much of the query is done.
//
// # The cage
//
// In this order: resource limits (no core, bounded files, memory, file size and
// CPU time), a network namespace of its own where the kernel permits it, Landlock
// (reads below files, reads and writes below tmp, nothing else), and a seccomp
// filter (no sockets, no programs, no processes, no signals to others). Landlock
// is demanded unless Options.AllowNoLandlock.

// Name is the name that a child is started under; nobody else has it.
const Name = "herringbone-sql"

// Is says whether this process was started as a child of a pool. Then it must call
// Main and do nothing else.
func Is() bool { return len(os.Args) == 1 && os.Args[0] == Name }

// Main is a child's whole life. It never returns.
func Main() {
	err := serve(os.NewFile(socketFD, "socket"))
	if err != nil && !errors.Is(err, io.EOF) {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// child is a running child.
type child struct {
	Frames
	opts     Options
	cpu      int64
	instance *Instance
	uses     int // Of the instance.
	requests chan request
}

// Probe is set by tests of the cage, which act in the child.
var Probe func(question string) string

func serve(socket *os.File) error {
	c := &child{Frames: New(socket), requests: make(chan request)}
	k, payload, err := c.Receive(fromParent, 0)
	if err != nil || k != KindHello {
		return errors.Join(err, fmt.Errorf("missing handshake: %w", ErrProtocol))
	}
	var h Hello
	if err := json.Unmarshal(payload, &h); err != nil {
		return fmt.Errorf("read handshake: %w", err)
	}
	built, err := c.settle(h)
	if err != nil {
		return err
	}
	if err := c.Send(KindOK, built); err != nil {
		return err
	}
	go c.listen()
	go endAtCPULimit()
	for r := range c.requests {
		if err := c.answer(r); err != nil {
			return err
		}
	}
	return nil
}

// endAtCPULimit ends the process when limitCPU's time is over: the Go runtime
// ignores the signal that says so.
func endAtCPULimit() {
	over := make(chan os.Signal, 1)
	signal.Notify(over, syscall.SIGXCPU)
	<-over
	fmt.Fprintln(os.Stderr, CPUMessage)
	os.Exit(1)
}

// settle builds the cage and opens DuckDB inside it.
func (c *child) settle(h Hello) ([]byte, error) {
	debug.SetTraceback("none") // The first line says enough; a dump could hold rows.
	debug.SetMemoryLimit(64 << 20)
	// Too large a file is an error of write, not an end of the process.
	signal.Ignore(syscall.SIGXFSZ, syscall.SIGPIPE)
	if err := closeInherited(); err != nil {
		return nil, fmt.Errorf("close inherited descriptors: %w", err)
	}
	if err := os.Chdir(h.Dir); err != nil {
		return nil, fmt.Errorf("enter directory: %w", err)
	}
	built, err := build(h)
	if err != nil {
		return nil, fmt.Errorf("set up sandbox: %w", err)
	}
	c.opts, c.cpu = h.Duck, h.CPUSeconds
	if err := c.reset(); err != nil {
		return nil, err
	}
	return json.Marshal(built)
}

// listen reads what the parent sends. A cancel overtakes what is running; all
// else queues. The end of the socket is the end of the process.
func (c *child) listen() {
	ctx, cancel := context.WithCancel(context.Background())
	for {
		k, payload, err := c.Receive(fromParent, 0)
		if err != nil {
			os.Exit(0)
		}
		switch k {
		case KindCancel:
			cancel()
			continue
		case KindRows, KindEnd: // Parts of the running request.
		default:
			cancel()
			ctx, cancel = context.WithCancel(context.Background())
		}
		c.requests <- request{k, payload, ctx}
	}
}

// answer serves one request. Its error is the end of the child.
func (c *child) answer(r request) error {
	payload, err := c.handle(r)
	if err == nil {
		return c.Send(KindOK, payload)
	}
	if errors.Is(err, errSocket) {
		return err
	}
	fail := &Error{Class: other, Message: err.Error(), Position: -1}
	if known, ok := errors.AsType[*Error](err); ok {
		*fail = *known
	}
	if fail.Class == OutOfMemory {
		fail.Message = NeedsMemory + ": " + fail.Message
	}
	fail.Message = fail.Message[:min(len(fail.Message), maxFail/8)] // JSON may make six of one byte.
	text, err := json.Marshal(fail)
	if err != nil {
		return err
	}
	return c.Send(KindFail, text)
}

func (c *child) handle(r request) ([]byte, error) {
	switch r.kind {
	case KindAST:
		return c.instance.AST(r.ctx, string(r.payload))
	case KindSQL:
		text, err := c.instance.SQL(r.ctx, r.payload)
		return []byte(text), err
	case KindExec:
		var statements []string
		if err := json.Unmarshal(r.payload, &statements); err != nil {
			return nil, err
		}
		return nil, c.instance.Exec(r.ctx, statements...)
	case KindLoad:
		return nil, c.load(r)
	case KindQuery:
		return nil, c.query(r)
	case KindParams:
		types, err := c.instance.ParamTypes(r.ctx, string(r.payload))
		if err != nil {
			return nil, err
		}
		return json.Marshal(types)
	case KindSet:
		var s Settings
		if err := json.Unmarshal(r.payload, &s); err != nil {
			return nil, err
		}
		return nil, c.instance.Configure(s)
	case KindReset:
		return nil, c.reset()
	case KindLimits:
		var l Limits
		if err := json.Unmarshal(r.payload, &l); err != nil {
			return nil, err
		}
		c.opts.MemoryBytes, c.opts.TempBytes, c.opts.Threads = l.MemoryBytes, l.TempBytes, l.Threads
		c.uses = instanceUses // The limits of an open instance cannot be changed.
		return nil, c.reset()
	case KindProbe:
		if Probe != nil {
			return []byte(Probe(string(r.payload))), nil
		}
	}
	return nil, fmt.Errorf("unknown request %c: %w", r.kind, ErrProtocol)
}

// instanceUses is how many queries an instance serves: a new one lets go of whatever memory
// the old one has gathered, but costs as much as several small queries.
const instanceUses = 100

// reset clears or replaces the instance: nothing of the last query is left to the
// next.
func (c *child) reset() error {
	c.uses++
	if c.instance != nil && c.uses < instanceUses {
		if err := c.instance.Clear(context.Background()); err == nil {
			return limitCPU(c.cpu)
		}
	}
	c.uses = 0
	if c.instance != nil {
		c.instance.Close()
		c.instance = nil
	}
	if err := limitCPU(c.cpu); err != nil {
		return fmt.Errorf("limit CPU time: %w", err)
	}
	i, err := Open(c.opts)
	c.instance = i
	return err
}

// load makes a table from the rows that follow the request.
func (c *child) load(r request) (err error) {
	in := &incoming{requests: c.requests}
	// Whatever happens, the rows have to be read off the socket.
	defer func() {
		_, drainErr := io.Copy(io.Discard, in)
		err = errors.Join(err, drainErr)
	}()
	rdr, err := ipc.NewReader(in)
	if err != nil {
		return fmt.Errorf("load table %s: %w", r.payload, err)
	}
	defer rdr.Release()
	return c.instance.Load(r.ctx, string(r.payload), rdr)
}

// query streams the rows of one statement.
func (c *child) query(r request) error {
	var q Question
	if err := json.Unmarshal(r.payload, &q); err != nil {
		return err
	}
	return Run(r.ctx, c.instance, q, c.Frames)
}

// errSocket says that nothing can be sent to the parent any more.
var errSocket = errors.New("write to parent process")

// incoming reads the rows of a load.
type incoming struct {
	requests <-chan request
	left     []byte
	err      error
}

// Read implements io.Reader.
func (in *incoming) Read(p []byte) (int, error) {
	for len(in.left) == 0 && in.err == nil {
		r := <-in.requests
		switch {
		case r.kind == KindRows:
			in.left = r.payload
		case r.kind == KindEnd && len(r.payload) > 0:
			in.err = fmt.Errorf("row stream was truncated: %s", r.payload)
		case r.kind == KindEnd:
			in.err = io.EOF
		default:
			in.err = fmt.Errorf("unexpected request %c in row stream: %w", r.kind, ErrProtocol)
		}
	}
	if len(in.left) == 0 {
		return 0, in.err
	}
	n := copy(p, in.left)
	in.left = in.left[n:]
	return n, nil
}

// Run sends the rows of a query to the parent.
func Run(ctx context.Context, i *Instance, q Question, parent Frames) error {
	params, err := q.Params()
	if err != nil {
		return err
	}
	out := outgoing{parent, new(sync.Mutex)}
	if q.ColumnsOnly {
		schema, err := i.Columns(ctx, q.SQL)
		if err != nil {
			return err
		}
		return ipc.NewWriterWithPayloadWriter(out, ipc.WithSchema(schema)).Close() // Writes the schema.
	}
	defer watchProgress(i, out.progress)()
	res, err := i.Query(ctx, q.SQL, params)
	if err != nil {
		return err
	}
	defer res.Close()
	w := ipc.NewWriterWithPayloadWriter(out, ipc.WithSchema(res.Schema()))
	j := joiner{writer: w, apart: q.Apart}
	defer j.release()
	for res.Next() {
		if err := j.add(res.Batch()); err != nil {
			return err
		}
	}
	if err := errors.Join(res.Err(), j.flush()); err != nil {
		return err
	}
	return w.Close() // Writes the schema if there was no row.
}

// joined is how many rows make a message: DuckDB gives 2,048 at a time, and each
// message costs the child, the parent and its client some ten microseconds.
const joined = 32 << 10

// joinedBytes bounds a message likewise, where rows are wide: copying more than this costs more than a message.
const joinedBytes = 128 << 10

// firstJoined bounds the first message, so that first rows come soon.
const firstJoined = 2 << 10

// joiner puts small batches together.
type joiner struct {
	writer *ipc.Writer
	held   []arrow.RecordBatch
	rows   int64
	bytes  int64
	began  bool
	apart  bool // Batches are sent as they come.
}

func (j *joiner) add(b arrow.RecordBatch) error {
	b.Retain()
	j.held = append(j.held, b)
	j.rows += b.NumRows()
	j.bytes += BatchBytes(b)
	if !j.apart && j.rows < joined && j.bytes < joinedBytes && (j.began || j.rows < firstJoined) {
		return nil
	}
	j.began = true
	return j.flush()
}

func (j *joiner) flush() error {
	defer j.release()
	if len(j.held) > 1 {
		if b, err := j.join(); err == nil {
			defer b.Release()
			return writeBatch(j.writer, b)
		} // There are types that Arrow cannot put together: as they came, then.
	}
	for _, b := range j.held {
		if err := writeBatch(j.writer, b); err != nil {
			return err
		}
	}
	return nil
}

func (j *joiner) join() (arrow.RecordBatch, error) {
	schema := j.held[0].Schema()
	columns := make([]arrow.Array, schema.NumFields())
	defer func() {
		for _, c := range columns {
			if c != nil {
				c.Release()
			}
		}
	}()
	parts := make([]arrow.Array, len(j.held))
	for i := range columns {
		for k, b := range j.held {
			parts[k] = b.Column(i)
		}
		c, err := array.Concatenate(parts, memory.DefaultAllocator)
		if err != nil {
			return nil, fmt.Errorf("join batches: %w", err)
		}
		columns[i] = c
	}
	return array.NewRecordBatch(schema, columns, j.rows), nil
}

func (j *joiner) release() {
	for _, b := range j.held {
		b.Release()
	}
	j.held, j.rows, j.bytes = j.held[:0], 0, 0
}

// splitAt is the size above which a batch is sent in pieces.
const splitAt = MaxBody / 4

func writeBatch(w *ipc.Writer, b arrow.RecordBatch) error {
	rows, size := b.NumRows(), BatchBytes(b)
	if rows == 0 {
		return nil
	}
	if size <= splitAt {
		return w.Write(b)
	}
	each := max(1, rows*splitAt/size)
	for from := int64(0); from < rows; from += each {
		if err := writePart(w, b, from, min(from+each, rows)); err != nil {
			return err
		}
	}
	return nil
}

// errLargeRow: what one row holds is more than a message may.
var errLargeRow = &Error{
	Class: OutOfRange, Position: -1,
	Message: fmt.Sprintf("a result row exceeds the limit of %s: aggregates such as list and string_agg combine all rows into one value; select the rows directly or aggregate fewer of them",
		human.Bytes(MaxBody)),
}

// writePart writes the rows from … to-1 of b, in halves where they are too large
// together. It measures them first, because a writer cannot continue after an error.
func writePart(w *ipc.Writer, b arrow.RecordBatch, from, to int64) error {
	part := b.NewSlice(from, to)
	defer part.Release()
	payload, err := ipc.GetRecordBatchPayload(part)
	if err != nil {
		return fmt.Errorf("encode rows: %w", err)
	}
	err = checkBodySize(payload)
	payload.Release()
	if err == nil {
		return w.Write(part)
	}
	if to-from < 2 || !errors.Is(err, errLargeRow) {
		return err
	}
	half := from + (to-from)/2
	if err := writePart(w, b, from, half); err != nil {
		return err
	}
	return writePart(w, b, half, to)
}

// checkBodySize returns errLargeRow if p is too large for the parent.
func checkBodySize(p ipc.Payload) error {
	var size counter
	if err := p.SerializeBody(&size); err != nil {
		return fmt.Errorf("measure rows: %w", err)
	}
	if size > MaxBody {
		return errLargeRow
	}
	return nil
}

// outgoing sends Arrow messages to the parent. It implements ipc.PayloadWriter.
type outgoing struct {
	Frames
	sending *sync.Mutex // Held while a message is sent.
}

var _ ipc.PayloadWriter = outgoing{}

// Start implements ipc.PayloadWriter.
func (outgoing) Start() error { return nil }

// Close implements ipc.PayloadWriter: ok ends the stream.
func (outgoing) Close() error { return nil }

// WritePayload implements ipc.PayloadWriter. It writes nothing of what is too large
// for the parent.
func (o outgoing) WritePayload(p ipc.Payload) error {
	if err := checkBodySize(p); err != nil {
		return err
	}
	meta := p.Meta()
	defer meta.Release()
	o.sending.Lock()
	defer o.sending.Unlock()
	err := o.Piece(KindMeta, meta.Bytes(), false)
	if err == nil {
		err = p.SerializeBody(bodyWriter{o.Frames})
	}
	if err == nil {
		err = o.Send(KindBody, nil)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errSocket, err)
	}
	return nil
}

// progress sends how much of the query is done.
func (o outgoing) progress(percent byte) {
	o.sending.Lock()
	defer o.sending.Unlock()
	_ = o.Send(KindProgress, []byte{percent}) // If the parent has ended, the next rows find out.
}

// counter counts what is written.
type counter int64

// Write implements io.Writer.
func (c *counter) Write(p []byte) (int, error) {
	*c += counter(len(p))
	return len(p), nil
}

// bodyWriter sends what is written as pieces of a body.
type bodyWriter struct{ Frames }

// Write implements io.Writer.
func (b bodyWriter) Write(p []byte) (int, error) {
	return len(p), b.Piece(KindBody, p, true)
}

// request is a message with the context that a cancel ends.
type request struct {
	kind    Kind
	payload []byte
	ctx     context.Context
}

// progressEvery is how often it is told how much of a query is done.
const progressEvery = 500 * time.Millisecond

// watchProgress tells how many percent of the instance's query are done, as far as DuckDB
// knows, until the returned function is called.
func watchProgress(i *Instance, tell func(percent byte)) (stop func()) {
	stopped, ended := make(chan struct{}), sync.WaitGroup{}
	ended.Go(func() {
		tick := time.NewTicker(progressEvery)
		defer tick.Stop()
		for {
			select {
			case <-stopped:
				return
			case <-tick.C:
			}
			if percent := i.Progress(); percent >= 0 {
				tell(byte(min(percent, 100)))
			}
		}
	})
	return func() {
		close(stopped)
		ended.Wait()
	}
}
