package shardrpc

import (
	"encoding/binary"
	"errors"
	"slices"
	"unsafe"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/read"
	"herringbone/storage/series"
)

// A series is sent as one or more runs of samples, in time order. A part is:
//
//	runs         4 bytes
//	label bytes  4 bytes: the total of labelBytes for its series
//	the runs
//
// The two numbers let the reader reserve memory before it allocates any. A run is:
//
//	labels       uvarint: their number, or 0 if the run continues the previous series, which may be in the previous part
//	each label   two texts, name and value; an empty one repeats the last name or value at this position in the response
//	samples      uvarint, from 1 to maxRunSamples
//	flags        uvarint
//	timestamps   a column (column.go), strictly increasing
//	values       a column
//	starts       a column, with flagStarts
//	histograms   with flagHistograms, a text for each sample: a series.EncodedHistogram, or empty for a float
//
// A text is its length as a uvarint, and its bytes. Integers of fixed size are little-endian.

const (
	flagStarts = 1 << iota
	flagHistograms
	allFlags = flagStarts | flagHistograms
)

const (
	partPrefixBytes = 8
	// targetPartBytes is the size from which a part is sent.
	targetPartBytes = 64 << 10
	// maxPartLabelBytes ends a part earlier, if its series repeat very long labels.
	maxPartLabelBytes = 16 << 20
	maxRunSamples     = 512
	// minRunBytes is the size of a run with one sample and no labels.
	minRunBytes = 3 + 2*8
	// maxLabelText is the longest string that labels.Labels can hold.
	maxLabelText = 1<<24 - 1
)

// labelBytes estimates the memory of a decoded label.
func labelBytes(l labels.Label) int { return 2 + len(l.Name) + len(l.Value) }

// seriesEncoder writes one response.
type seriesEncoder struct {
	emit     func([]byte) error
	previous []labels.Label

	part             []byte
	runs, labelBytes int
}

func (e *seriesEncoder) add(ls labels.Labels, samples *series.Samples) error {
	for from := 0; from < samples.Len(); from += maxRunSamples {
		if e.runs == 0 {
			e.part = append(e.part[:0], make([]byte, partPrefixBytes)...)
		}
		e.runs++
		e.appendLabels(ls)
		ls = labels.EmptyLabels()
		e.appendSamples(samples, from, min(from+maxRunSamples, samples.Len()))
		if len(e.part) >= targetPartBytes || e.labelBytes >= maxPartLabelBytes {
			if err := e.flush(); err != nil {
				return err
			}
		}
	}
	return nil
}

func (e *seriesEncoder) appendLabels(ls labels.Labels) {
	b, i := binary.AppendUvarint(e.part, uint64(ls.Len())), 0
	ls.Range(func(l labels.Label) {
		if i == len(e.previous) {
			e.previous = append(e.previous, labels.Label{})
		}
		b = appendIfChanged(b, l.Name, &e.previous[i].Name)
		b = appendIfChanged(b, l.Value, &e.previous[i].Value)
		e.labelBytes += labelBytes(l)
		i++
	})
	e.part = b
}

// appendIfChanged relies on stored series having no empty names or values.
func appendIfChanged(b []byte, s string, previous *string) []byte {
	if s == *previous {
		return append(b, 0)
	}
	*previous = s
	return appendText(b, s)
}

func (e *seriesEncoder) appendSamples(s *series.Samples, from, to int) {
	var flags byte
	if s.Starts != nil {
		flags |= flagStarts
	}
	if s.Histograms != nil {
		flags |= flagHistograms
	}
	b := append(binary.AppendUvarint(e.part, uint64(to-from)), flags)
	b = appendColumn(b, s.Times[from:to])
	b = appendColumn(b, floatBits(s.Values[from:to]))
	if s.Starts != nil {
		b = appendColumn(b, s.Starts[from:to])
	}
	if s.Histograms != nil {
		for _, h := range s.Histograms[from:to] {
			b = appendText(b, string(h))
		}
	}
	e.part = b
}

func (e *seriesEncoder) flush() error {
	if e.runs == 0 {
		return nil
	}
	binary.LittleEndian.PutUint32(e.part, uint32(e.runs))
	binary.LittleEndian.PutUint32(e.part[4:], uint32(e.labelBytes))
	e.runs, e.labelBytes = 0, 0
	return e.emit(e.part)
}

var errMalformedSeries = errors.New("malformed series in peer response")

// seriesDecoder reads one response. It validates the samples but leaves them encoded, so that reading them later cannot fail.
// The zero value is ready for use.
type seriesDecoder struct {
	series []read.MemorySeries

	lastRun  *run
	previous []labels.Label

	// Scratch memory.
	builder    labels.ScratchBuilder
	key        []byte
	times      []int64
	histograms series.HistogramChecker
}

// bytesPerRun is the memory of a received run, apart from its labels and samples. It allows for the growth of seriesDecoder.series.
const bytesPerRun = int64(unsafe.Sizeof(receivedSeries{}) + 2*unsafe.Sizeof(read.MemorySeries(nil)))

func (d *seriesDecoder) decode(part []byte, reserve func(bytes int64) error) error {
	if len(part) < partPrefixBytes {
		return errMalformedSeries
	}
	runs, labelsLeft := int(binary.LittleEndian.Uint32(part)), int(binary.LittleEndian.Uint32(part[4:]))
	if runs > len(part)/minRunBytes {
		return errMalformedSeries
	}
	if err := reserve(int64(len(part)+labelsLeft) + int64(runs)*bytesPerRun); err != nil {
		return err
	}
	r := &partReader{data: string(part[partPrefixBytes:])}
	slab := make([]receivedSeries, runs)
	for i := range slab {
		s := &slab[i]
		list, size := d.parseLabels(r)
		labelsLeft -= size
		d.parseRun(r, &s.first)
		switch {
		case r.malformed || labelsLeft < 0:
			return errMalformedSeries
		case len(list) > 0:
			s.labels, s.identity = d.build(list)
			d.series = append(d.series, s)
		case d.lastRun != nil && d.lastRun.maxT < s.first.minT:
			d.lastRun.next = &s.first
		default:
			return errMalformedSeries
		}
		d.lastRun = &s.first
	}
	if r.data != "" {
		return errMalformedSeries
	}
	return nil
}

// parseLabels returns the labels of a run, which are valid until the next call, and the total of their labelBytes.
func (d *seriesDecoder) parseLabels(r *partReader) (list []labels.Label, size int) {
	n := r.count(len(r.data))
	for i := range n {
		if i == len(d.previous) {
			d.previous = append(d.previous, labels.Label{})
		}
		l := &d.previous[i]
		parseIfChanged(r, &l.Name)
		parseIfChanged(r, &l.Value)
		sorted := i == 0 || d.previous[i-1].Name < l.Name
		if r.malformed || !sorted {
			r.malformed = true
			return nil, 0
		}
		size += labelBytes(*l)
	}
	return d.previous[:n], size
}

func parseIfChanged(r *partReader, previous *string) {
	if n := r.count(maxLabelText); n > 0 {
		*previous = r.bytes(n)
	}
	if *previous == "" {
		r.malformed = true
	}
}

// build copies the labels, so a cached result does not keep the part in memory.
func (d *seriesDecoder) build(list []labels.Label) (labels.Labels, series.Identity) {
	d.builder.Reset()
	key := d.key[:0]
	for _, l := range list {
		d.builder.Add(l.Name, l.Value)
		key = series.AppendKeyLabel(key, l.Name, l.Value)
	}
	d.key = key
	return d.builder.Labels(), series.IdentityOf(key)
}

func (d *seriesDecoder) parseRun(r *partReader, dst *run) {
	n := r.count(maxRunSamples)
	flags := r.count(allFlags)
	if n == 0 {
		r.malformed = true
		return
	}
	columns := r.data
	times := r.column(n)
	r.column(n)
	if flags&flagStarts != 0 {
		r.column(n)
	}
	if flags&flagHistograms != 0 {
		d.checkHistograms(r, n)
	}
	if r.malformed {
		return
	}
	d.times = slices.Grow(d.times[:0], n)[:n]
	times.decode(d.times)
	r.malformed = !strictlyIncreasing(d.times)
	*dst = run{columns: columns, samples: int32(n), flags: int32(flags), minT: d.times[0], maxT: d.times[n-1]}
}

func (d *seriesDecoder) checkHistograms(r *partReader, n int) {
	for range n {
		if h := series.EncodedHistogram(r.text()); h != "" && d.histograms.Check(h) != nil {
			r.malformed = true
			return
		}
	}
}

func strictlyIncreasing(times []int64) bool {
	for i, t := range times[1:] {
		if t <= times[i] {
			return false
		}
	}
	return true
}
