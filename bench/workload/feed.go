package workload

import (
	"encoding/binary"
	"math"
	"net/http"
	"time"

	"github.com/golang/snappy"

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
	enc     EncoderOne
	size    int // Samples a request.

	step, at int // The sample to come: step and index in members.
	packed   []byte
}

// Feeds returns one feed per connection. Each starts from the beginning of the load.
func (l Load) Feeds(s Shape) (feeds []Feed) {
	for i := range s.Connections {
		feeds = append(feeds, &shard{load: l, members: fleet(l, i, s.Connections), size: s.SamplesPerRequest})
	}
	return feeds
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

// SetWriteHeaders adds the headers of a remote-write 1.0 request.
func SetWriteHeaders(h http.Header) {
	h.Set("Content-Encoding", "snappy")
	h.Set("Content-Type", "application/x-protobuf")
	h.Set("X-Prometheus-Remote-Write-Version", "0.1.0")
	h.Set("User-Agent", "herringbone-bench")
}

// Tags of protobuf fields: number<<3 | wire type, which is 0 for a varint.
const (
	tagSampleValue = 1<<3 | 1
	tagSampleTime  = 2 << 3

	tag1Series  = 1<<3 | 2
	tag1Samples = 2<<3 | 2
)

// appendSample adds the fields of a sample.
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

// EncoderOne collects samples, one a time series as Prometheus sends them, and
// makes a request of them.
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

// Request returns the uncompressed request and starts the next one. The bytes
// are valid until the next Add.
func (e *EncoderOne) Request() []byte {
	out := e.out
	e.out = e.out[:0]
	return out
}
