package workload

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/golang/snappy"
	"golang.org/x/sync/errgroup"

	"herringbone/internal/human"
	"herringbone/storage/series"
)

// Request is one request, compressed and ready to send.
type Request struct {
	Bytes   []byte
	Samples int
	Step    int // Of its first sample.
}

// Feed hands out the requests of one connection in time order. Next returns
// false when there is none whose first sample is before step until; a later call
// with a greater until goes on. The bytes are valid until the next call.
type Feed interface {
	Next(until int) (Request, bool)
}

// shard makes requests on the fly: all its series for one step, then the next
// step, cut every so many samples.
type shard struct {
	load    Load
	members []*Member
	enc     encoder
	size    int // Samples a request.

	step, at int // The sample to come: step and index in members.
	packed   []byte
}

func NewShard(l Load, p Protocol, size, index, shards int) (*shard, error) {
	enc, err := newEncoder(p)
	if err != nil {
		return nil, err
	}
	return &shard{load: l, members: fleet(l, index, shards), enc: enc, size: size}, nil
}

func (s *shard) Next(until int) (Request, bool) {
	until = min(until, s.load.Steps())
	if s.step >= until || len(s.members) == 0 {
		return Request{}, false
	}
	b := Request{Step: s.step}
	for b.Samples < s.size && s.step < s.load.Steps() {
		m := s.members[s.at]
		t := s.load.Start.UnixMilli() + int64(s.step)*s.load.Step.Milliseconds() + m.offset.Milliseconds()
		if m.jitter != nil {
			t += m.jitter[s.step]
		}
		s.enc.Add(m, t, m.signal.Next())
		b.Samples++
		if s.at++; s.at == len(s.members) {
			s.step, s.at = s.step+1, 0
		}
	}
	s.packed = snappy.Encode(s.packed[:cap(s.packed)], s.enc.Request())
	b.Bytes = s.packed
	return b, true
}

// prepared is a shard whose requests were all made before.
type prepared struct {
	bodies []Request
	at     int
}

func (s *prepared) Next(until int) (Request, bool) {
	if s.at == len(s.bodies) || s.bodies[s.at].Step >= until {
		return Request{}, false
	}
	s.at++
	return s.bodies[s.at-1], true
}

// Feeds opens feeds, one a connection, that start from the beginning. Prepared ones
// are made of requests encoded once: all targets then get the same bytes, and
// encoding costs nothing while the clock runs.
type Feeds struct {
	load     Load
	shape    Shape
	prepared [][]Request // Nil: on the fly.
}

// NewFeeds prepares the requests if the shape asks for it. Errors wrap
// series.ErrLimit if they would need more than Shape.MaxPrepared bytes.
func NewFeeds(ctx context.Context, l Load, s Shape) (*Feeds, error) {
	k := &Feeds{load: l, shape: s}
	if !s.Pregenerate {
		return k, nil
	}
	k.prepared = make([][]Request, s.Connections)
	var used atomic.Int64
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(runtime.GOMAXPROCS(0))
	for i := range k.prepared {
		g.Go(func() (err error) {
			k.prepared[i], err = prepare(ctx, l, s, i, &used)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, fmt.Errorf("generate requests: %w", err)
	}
	return k, nil
}

// prepare makes all requests of one shard.
func prepare(ctx context.Context, l Load, s Shape, index int, used *atomic.Int64) ([]Request, error) {
	sh, err := NewShard(l, s.Protocol, s.SamplesPerRequest, index, s.Connections)
	if err != nil {
		return nil, err
	}
	var bodies []Request
	for ctx.Err() == nil {
		b, ok := sh.Next(l.Steps())
		if !ok {
			return bodies, nil
		}
		if used.Add(int64(len(b.Bytes))) > s.MaxPrepared {
			return nil, series.Errorf(series.ErrLimit, "pregenerated requests exceed %s: use --no-pregenerate or raise --pregenerate-bytes",
				human.Bytes(s.MaxPrepared))
		}
		b.Bytes = slices.Clone(b.Bytes)
		bodies = append(bodies, b)
	}
	return nil, ctx.Err()
}

func (k *Feeds) Open() ([]Feed, error) {
	feeds := make([]Feed, k.shape.Connections)
	for i := range feeds {
		if k.prepared != nil {
			feeds[i] = &prepared{bodies: k.prepared[i]}
			continue
		}
		s, err := NewShard(k.load, k.shape.Protocol, k.shape.SamplesPerRequest, i, k.shape.Connections)
		if err != nil {
			return nil, err
		}
		feeds[i] = s
	}
	return feeds, nil
}

// Load says which samples there are. Equal Loads make equal samples.
type Load struct {
	Series   int           `json:"series"`
	Start    time.Time     `json:"start"` // Time of the first step; zero is Duration ago, see Aligned.
	Duration time.Duration `json:"duration_ns"`
	Step     time.Duration `json:"step_ns"` // Between two samples of a series.
	Seed     uint64        `json:"seed"`
	// Recording, if set, provides the series of each host.
	Recording *Recording `json:"-"`
}

// DefaultLoad is the load of the published figures: 10,000 series for 6 hours.
func DefaultLoad() Load {
	return Load{Series: 10_000, Duration: 6 * time.Hour, Step: 15 * time.Second, Seed: 1}
}

// The bounds keep a mistyped flag from filling the machine.
const (
	MaxSeries  = 10_000_000
	maxSamples = 20_000_000_000
)

// Validate checks the bounds. Errors wrap series.ErrInvalid.
func (l Load) Validate() error {
	switch {
	case l.Series < 1 || l.Series > MaxSeries:
		return series.Errorf(series.ErrInvalid, "the number of series is %d, but must be between 1 and %d", l.Series, MaxSeries)
	case l.Step < 100*time.Millisecond:
		return series.Errorf(series.ErrInvalid, "step is %v, but must be at least 100ms", l.Step)
	case l.Duration < l.Step:
		return series.Errorf(series.ErrInvalid, "duration %v is shorter than the step %v", l.Duration, l.Step)
	case l.Samples() > maxSamples:
		return series.Errorf(series.ErrInvalid, "the load has %d samples, but the maximum is %d", l.Samples(), maxSamples)
	case l.Start.UnixMilli() < 0 && !l.Start.IsZero():
		return series.Errorf(series.ErrInvalid, "start %v is before 1970", l.Start)
	}
	return nil
}

// Aligned returns l with a start: the one given or, if there is none, the last
// whole minute that lets the load end before now.
func (l Load) Aligned(now time.Time) Load {
	if l.Start.IsZero() {
		l.Start = now.Add(-l.Duration).Truncate(time.Minute)
	}
	l.Start = l.Start.UTC()
	return l
}

// Steps is the number of samples a series.
func (l Load) Steps() int { return int(l.Duration / l.Step) }

// Samples is the number of samples of all series.
func (l Load) Samples() int64 { return int64(l.Series) * int64(l.Steps()) }

// End is the end of the last step; every sample is before it.
func (l Load) End() time.Time { return l.Start.Add(time.Duration(l.Steps()) * l.Step) }

// Protocol is a version of remote-write.
type Protocol string

// The protocols.
const (
	Protocol1 Protocol = "1.0"
	Protocol2 Protocol = "2.0"
)

// Headers are what a sender of the protocol puts on every request.
func (p Protocol) Headers() map[string]string {
	h := map[string]string{
		"Content-Encoding":                  "snappy",
		"Content-Type":                      "application/x-protobuf",
		"X-Prometheus-Remote-Write-Version": "0.1.0",
		"User-Agent":                        "herringbone-bench",
	}
	if p == Protocol2 {
		h["Content-Type"] = "application/x-protobuf;proto=io.prometheus.write.v2.Request"
		h["X-Prometheus-Remote-Write-Version"] = "2.0.0"
	}
	return h
}

// encoder collects samples, one a time series as Prometheus sends them, and
// makes a request of them.
type encoder interface {
	Add(m *Member, t int64, v float64)
	// Request returns the uncompressed request and starts the next one. The bytes
	// are valid until the next Add.
	Request() []byte
}

func newEncoder(p Protocol) (encoder, error) {
	switch p {
	case Protocol1:
		return &EncoderOne{}, nil
	case Protocol2:
		return &encoderTwo{refs: map[string]uint32{}}, nil
	default:
		return nil, series.Errorf(series.ErrInvalid, "unknown protocol %q: must be %s or %s", p, Protocol1, Protocol2)
	}
}

// Tags of protobuf fields: number<<3 | wire type, which is 0 for a varint.
const (
	tagSampleValue = 1<<3 | 1
	tagSampleTime  = 2 << 3

	tag1Series  = 1<<3 | 2
	tag1Samples = 2<<3 | 2

	tag2Symbols  = 4<<3 | 2
	tag2Series   = 5<<3 | 2
	tag2Refs     = 1<<3 | 2
	tag2Samples  = 2<<3 | 2
	tag2Metadata = 5<<3 | 2
	tag2Kind     = 1 << 3
	tag2Help     = 3 << 3
)

// appendSample adds the fields of a sample; both versions share them.
func appendSample(b []byte, t int64, v float64) []byte {
	if v != 0 {
		b = append(b, tagSampleValue)
		b = binary.LittleEndian.AppendUint64(b, math.Float64bits(v))
	}
	b = append(b, tagSampleTime)
	return binary.AppendUvarint(b, uint64(t))
}

func appendField(b []byte, tag byte, content []byte) []byte {
	b = append(b, tag)
	b = binary.AppendUvarint(b, uint64(len(content)))
	return append(b, content...)
}

type EncoderOne struct {
	out    []byte
	sample []byte
	field  []byte // The sample with its tag and length.
}

func (e *EncoderOne) Add(m *Member, t int64, v float64) {
	e.sample = appendSample(e.sample[:0], t, v)
	e.field = appendField(e.field[:0], tag1Samples, e.sample)
	e.out = binary.AppendUvarint(append(e.out, tag1Series), uint64(len(m.Key)+len(e.field)))
	e.out = append(append(e.out, m.Key...), e.field...)
}

func (e *EncoderOne) Request() []byte {
	out := e.out
	e.out = e.out[:0]
	return out
}

// encoderTwo makes requests of remote-write 2.0: every string once, then series
// that refer to them.
type encoderTwo struct {
	refs    map[string]uint32
	symbols []byte
	rest    []byte
	series  []byte
	inner   []byte
	out     []byte
}

func (e *encoderTwo) ref(s string) uint32 {
	n, ok := e.refs[s]
	if !ok {
		n = uint32(len(e.refs))
		e.refs[s] = n
		e.symbols = append(e.symbols, tag2Symbols)
		e.symbols = binary.AppendUvarint(e.symbols, uint64(len(s)))
		e.symbols = append(e.symbols, s...)
	}
	return n
}

func (e *encoderTwo) Add(m *Member, t int64, v float64) {
	e.ref("") // Symbol 0 is the empty string.
	e.inner = e.inner[:0]
	for _, s := range m.labels {
		e.inner = binary.AppendUvarint(e.inner, uint64(e.ref(s)))
	}
	e.series = appendField(e.series[:0], tag2Refs, e.inner)
	e.inner = appendSample(e.inner[:0], t, v)
	e.series = appendField(e.series, tag2Samples, e.inner)
	e.inner = append(e.inner[:0], tag2Kind, byte(m.kind), tag2Help)
	e.inner = binary.AppendUvarint(e.inner, uint64(e.ref(m.help)))
	e.series = appendField(e.series, tag2Metadata, e.inner)
	e.rest = appendField(e.rest, tag2Series, e.series)
}

func (e *encoderTwo) Request() []byte {
	e.out = append(append(e.out[:0], e.symbols...), e.rest...)
	clear(e.refs)
	e.symbols, e.rest = e.symbols[:0], e.rest[:0]
	return e.out
}

// Requests makes the remote-write 1.0 requests of a Load on the fly, in the order
// of time. It is used by one goroutine.
type Requests struct{ shard *shard }

// NewRequests begins at the start of l, which must be set; size is the number of
// samples a request. Errors wrap series.ErrInvalid.
func NewRequests(l Load, size int) (*Requests, error) {
	if err := l.Validate(); err != nil {
		return nil, err
	}
	s, err := NewShard(l, Protocol1, size, 0, 1)
	if err != nil {
		return nil, err
	}
	return &Requests{s}, nil
}

// Next returns the next request whose first sample is before step until, and how
// many samples it has; ok is false if there is none. The bytes are valid until
// the next call.
func (r *Requests) Next(until int) (body []byte, samples int, ok bool) {
	b, ok := r.shard.Next(until)
	return b.Bytes, b.Samples, ok
}
