package duck

import (
	"bufio"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"herringbone/storage/series"
)

// This file is what a pool and its children say to each other.
//
// One stream socket, descriptor 3 of the child. A frame is
//
//	type (1 byte, the top bit: more frames of this message follow)
//	length of the payload (4 bytes, big-endian, at most 256 KiB)
//	payload
//
// and a message is one or more frames of a type, its payload theirs together.
// The parent sends hello once, then requests, and gets for each request, in
// order, any number of meta and body messages and at last ok or fail:
//
//	hello   JSON settings                → ok: JSON of what the cage consists of
//	ast     SQL text                     → ok: parse tree as JSON
//	sql     parse tree as JSON           → ok: SQL text
//	exec    JSON array of statements     → ok
//	load    table name, followed by rows (an Arrow IPC stream in pieces) and end
//	        (empty, or why the stream is broken off)               → ok
//	query   JSON statement, parameters   → (meta body)* ok
//	params  SQL text                     → ok: JSON of the parameters' types
//	set     JSON of Settings             → ok
//	limits  JSON of Limits; makes a new instance → ok
//	reset   nothing; clears the instance, or makes a new one → ok
//	cancel  nothing, and no answer of its own: ends the running request
//
// meta and body are one Arrow IPC message each time: its metadata and its body. Between
// them, progress says in one byte how many percent of the query are done.
// fail is the JSON of a Error.

// Kind is the type of a message.
type Kind byte

// The kinds, first those of the parent, then those of the child; see the package's
// documentation. MoreBit is set where more frames of a message follow.
const (
	KindHello  Kind = 'H'
	KindAST    Kind = 'A'
	KindSQL    Kind = 'S'
	KindExec   Kind = 'E'
	KindLoad   Kind = 'L'
	KindRows   Kind = 'R'
	KindEnd    Kind = 'Z'
	KindQuery  Kind = 'Q'
	KindParams Kind = 'P'
	KindSet    Kind = 'O'
	KindReset  Kind = 'N'
	KindLimits Kind = 'M'
	KindCancel Kind = 'C'
	KindProbe  Kind = 'T' // Tests only; see Probe.

	KindOK       Kind = 'k'
	KindFail     Kind = 'f'
	KindMeta     Kind = 'm'
	KindBody     Kind = 'b'
	KindProgress Kind = 'p'

	MoreBit = 0x80
)

// Name is what a request is called in traces.
func (k Kind) Name() string {
	switch k {
	case KindAST:
		return "parse"
	case KindSQL:
		return "print"
	case KindExec:
		return "prepare"
	case KindLoad:
		return "load unflushed rows"
	case KindParams:
		return "infer parameter types"
	case KindSet:
		return "apply settings"
	case KindQuery:
		return "query"
	}
	return string(rune(k))
}

// Bounds of frames and messages, in bytes.
const (
	headBytes    = 5
	MaxFrame     = 256 << 10
	MaxRequest   = 64 << 20 // A message of the parent: views over very many files are long.
	MaxMeta      = 4 << 20
	MaxBody      = 64 << 20
	maxAnswer    = 64 << 20
	maxFail      = 256 << 10
	socketBuffer = 128 << 10
)

// ErrProtocol says that the other side does not speak the protocol.
var ErrProtocol = errors.New("SQL process protocol error")

// Frames reads and writes messages. Reading and writing are independent; each is
// for one goroutine at a time.
type Frames struct {
	r *bufio.Reader
	w *bufio.Writer
}

// New speaks over a socket.
func New(socket io.ReadWriter) Frames {
	return Frames{bufio.NewReaderSize(socket, socketBuffer), bufio.NewWriterSize(socket, socketBuffer)}
}

// Piece writes a piece of a message, in as many frames as it needs.
func (f Frames) Piece(k Kind, payload []byte, more bool) error {
	for {
		n := min(len(payload), MaxFrame)
		head := [headBytes]byte{byte(k)}
		if more || n < len(payload) {
			head[0] |= MoreBit
		}
		binary.BigEndian.PutUint32(head[1:], uint32(n))
		if _, err := f.w.Write(head[:]); err != nil {
			return err
		}
		if _, err := f.w.Write(payload[:n]); err != nil {
			return err
		}
		if payload = payload[n:]; len(payload) == 0 {
			return nil
		}
	}
}

// Send writes a message and flushes.
func (f Frames) Send(k Kind, payload []byte) error {
	if err := f.Piece(k, payload, false); err != nil {
		return err
	}
	return f.w.Flush()
}

// Receive reads a message of at most limit(kind) bytes. Memory grows with what
// has arrived; hint is a guess of the length that the caller can afford.
func (f Frames) Receive(limit func(Kind) int, hint int) (Kind, []byte, error) {
	return f.ReceiveInto(limit, hint, nil)
}

// ReceiveInto is Receive that uses the memory of payload again.
func (f Frames) ReceiveInto(limit func(Kind) int, hint int, payload []byte) (Kind, []byte, error) {
	payload = payload[:0]
	for first := Kind(0); ; {
		var head [headBytes]byte
		if _, err := io.ReadFull(f.r, head[:]); err != nil {
			return 0, nil, err
		}
		k, n := Kind(head[0]&^MoreBit), int(binary.BigEndian.Uint32(head[1:]))
		if first != 0 && k != first {
			return 0, nil, fmt.Errorf("message %c continues as %c: %w", first, k, ErrProtocol)
		}
		first = k
		if n > MaxFrame || len(payload)+n > limit(k) {
			return 0, nil, fmt.Errorf("message %c exceeds %d bytes: %w", k, limit(k), ErrProtocol)
		}
		if payload == nil && head[0]&MoreBit != 0 {
			payload = make([]byte, 0, max(hint, n))
		}
		old := len(payload)
		payload = slices.Grow(payload, n)[:old+n]
		if _, err := io.ReadFull(f.r, payload[old:]); err != nil {
			return 0, nil, err
		}
		if head[0]&MoreBit == 0 {
			return k, payload, nil
		}
	}
}

// fromParent bounds what a child accepts.
func fromParent(Kind) int { return MaxRequest }

// FromChild bounds what the parent accepts.
func FromChild(k Kind) int {
	switch k {
	case KindMeta:
		return MaxMeta
	case KindBody:
		return MaxBody
	case KindOK:
		return maxAnswer
	case KindFail:
		return maxFail
	case KindProgress:
		return 1
	}
	return -1
}

// Hello is what a child is told once.
type Hello struct {
	Dir             string  `json:"dir"`
	Duck            Options `json:"duck"`
	DataBytes       int64   `json:"dataBytes"`
	FileBytes       int64   `json:"fileBytes"`
	CPUSeconds      int64   `json:"cpuSeconds"`
	AllowNoLandlock bool    `json:"allowNoLandlock"`
}

// Cage says what holds a child.
type Cage struct {
	Landlock int  `json:"landlock"` // ABI; 0: none.
	Seccomp  bool `json:"seccomp"`
}

// Question is a query request.
type Question struct {
	SQL        string           `json:"sql"`
	Positional []value          `json:"positional,omitempty"`
	Named      map[string]value `json:"named,omitempty"`
	Apart      bool             `json:"apart,omitempty"` // Batches are not joined.
	// ColumnsOnly asks for the schema and no rows. See Instance.Columns.
	ColumnsOnly bool `json:"columns_only,omitempty"`
}

// value is a parameter's value as text, exact for every type.
type value struct {
	Type string `json:"type"`
	Text string `json:"text,omitempty"`
}

// NewQuestion writes parameters as text.
func NewQuestion(sql string, p Params) (Question, error) {
	q := Question{SQL: sql, Named: map[string]value{}}
	for n, v := range p.Positional {
		text, err := encodeValue(v)
		if err != nil {
			return q, fmt.Errorf("parameter $%d: %w", n+1, err)
		}
		q.Positional = append(q.Positional, text)
	}
	for name, v := range p.Named {
		text, err := encodeValue(v)
		if err != nil {
			return q, fmt.Errorf("parameter $%s: %w", name, err)
		}
		q.Named[name] = text
	}
	return q, nil
}

// Params reads the parameters.
func (q Question) Params() (Params, error) {
	p := Params{Named: map[string]any{}}
	for _, text := range q.Positional {
		v, err := text.decode()
		if err != nil {
			return p, err
		}
		p.Positional = append(p.Positional, v)
	}
	for name, text := range q.Named {
		v, err := text.decode()
		if err != nil {
			return p, err
		}
		p.Named[name] = v
	}
	return p, nil
}

func encodeValue(v any) (value, error) {
	switch v := v.(type) {
	case nil:
		return value{Type: "null"}, nil
	case bool:
		return value{"bool", strconv.FormatBool(v)}, nil
	case int32:
		return value{"int32", strconv.Itoa(int(v))}, nil
	case int64:
		return value{"int", strconv.FormatInt(v, 10)}, nil
	case uint64:
		return value{"uint", strconv.FormatUint(v, 10)}, nil
	case float64:
		return value{"float", strconv.FormatFloat(v, 'g', -1, 64)}, nil
	case string:
		return value{"bytes-string", base64.StdEncoding.EncodeToString([]byte(v))}, nil
	case []byte:
		return value{"bytes", base64.StdEncoding.EncodeToString(v)}, nil
	case time.Time:
		return value{"time", strconv.FormatInt(v.UnixMicro(), 10)}, nil
	}
	return value{}, series.Errorf(series.ErrInvalid, "a value of type %T cannot be bound", v)
}

func (v value) decode() (any, error) {
	switch v.Type {
	case "null":
		return nil, nil
	case "bool":
		return strconv.ParseBool(v.Text)
	case "int32":
		i, err := strconv.ParseInt(v.Text, 10, 32)
		return int32(i), err
	case "int":
		return strconv.ParseInt(v.Text, 10, 64)
	case "uint":
		return strconv.ParseUint(v.Text, 10, 64)
	case "float":
		return strconv.ParseFloat(v.Text, 64)
	case "bytes-string":
		b, err := base64.StdEncoding.DecodeString(v.Text)
		return string(b), err
	case "bytes":
		return base64.StdEncoding.DecodeString(v.Text)
	case "time":
		us, err := strconv.ParseInt(v.Text, 10, 64)
		return time.UnixMicro(us).UTC(), err
	}
	return nil, fmt.Errorf("value of unknown type %q: %w", v.Type, ErrProtocol)
}

// Limits is the payload of KindLimits. It replaces the fields of Options that have the same names.
type Limits struct {
	MemoryBytes, TempBytes int64
	Threads                int
}

// CPUMessage is what a child writes to stderr at the limit of its CPU time.
const CPUMessage = "CPU time limit exceeded"

// NeedsMemory names the settings that an operator can change. DuckDB spills to disk
// only what it can.
const NeedsMemory = "the query exceeded its memory limit (sql.max_memory or the tenant's limits.sql_memory_per_query, and sql.max_temp or the free space on disk)"
