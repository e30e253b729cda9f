package remote

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"

	jsoniter "github.com/json-iterator/go"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/storage/series"
)

// jsonLines reads lines, of which each is a series:
//
//	{"metric":{"__name__":"up","job":"a"},"values":[1,0],"timestamps":[1700000000000,1700000015000]}
//
// Times are milliseconds. NaN and infinities may be quoted or bare; null is a staleness marker. Lines that cannot be
// read are set aside, each alone.
type jsonLines struct {
	more   extraLabels
	text   *jsoniter.Iterator
	labels []labels.Label
	values []float64
	times  []int64
	exact  bool // The request says that timestamps are in milliseconds.
}

func newJSONLines(p importParams) (lineFormat, error) {
	if unit := p.query.Get("precision"); unit != "" && unit != "ms" {
		return nil, series.Errorf(series.ErrInvalid, "precision is %.20q, but JSON lines support only ms", unit)
	}
	return &jsonLines{more: p.extra, exact: p.query.Get("precision") == "ms", text: jsoniter.NewIterator(jsoniter.ConfigFastest)}, nil
}

func (*jsonLines) longLines() bool { return true }

func (*jsonLines) cut(piece []byte) int { return afterLastLine(piece) }

func (j *jsonLines) decode(d *decoder, piece []byte, first int, _ bool) error {
	for line := range bytes.Lines(piece) {
		if text := bytes.TrimSpace(line); len(text) > 0 {
			if err := j.grow(d, text); err != nil {
				return err
			}
			if err := j.parse(d, text); err != nil {
				d.setAside.Reject(series.ReasonUntranslated, max(1, len(j.values), len(j.times)), func() string { return fmt.Sprintf("line %d: %v", first, err) })
			} else if err := j.add(d); err != nil {
				return err
			}
		}
		first++
	}
	return nil
}

// grow reserves the memory that the numbers and labels of a line need beyond the working memory of its piece.
func (j *jsonLines) grow(d *decoder, line []byte) error {
	if len(line) < pieceBytes/4 {
		return nil
	}
	const numberBytes, labelBytes = 8, 32
	return d.reserve(numberBytes*int64(bytes.Count(line, []byte(","))) + labelBytes*int64(bytes.Count(line, []byte(":"))))
}

// parse reads a line into j.values, j.times and the key in d.scratch.
func (j *jsonLines) parse(d *decoder, line []byte) error {
	d.scratch, j.labels, j.values, j.times = d.scratch[:0], j.labels[:0], j.values[:0], j.times[:0]
	if line[0] != '{' {
		return errors.New("the line is not a JSON object; put each series on one line, without an enclosing array")
	}
	it := j.text.ResetBytes(quoteSpecialFloats(line))
	it.Error = nil
	var hasValues, hasTimes bool
	it.ReadObjectCB(func(it *jsoniter.Iterator, field string) bool {
		switch field {
		case "metric":
			it.ReadMapCB(func(it *jsoniter.Iterator, name string) bool {
				if value := it.ReadString(); !j.more.has(name) {
					j.labels = append(j.labels, labels.Label{Name: name, Value: value})
				}
				return true
			})
		case "values":
			hasValues = true
			it.ReadArrayCB(func(it *jsoniter.Iterator) bool {
				j.values = append(j.values, readNumber(it))
				return it.Error == nil
			})
		case "timestamps":
			hasTimes = true
			it.ReadArrayCB(func(it *jsoniter.Iterator) bool {
				j.times = append(j.times, it.ReadInt64())
				return it.Error == nil
			})
		default:
			it.Skip()
		}
		return it.Error == nil
	})
	if errors.Is(it.Error, io.EOF) {
		return errors.New("the line ends before the JSON object is complete")
	}
	if it.Error != nil {
		return it.Error
	}
	if it.WhatIsNext(); !errors.Is(it.Error, io.EOF) {
		return errors.New("unexpected data after the JSON object; put each object on its own line")
	}
	if len(j.values) != len(j.times) {
		return fmt.Errorf("%d values but %d timestamps", len(j.values), len(j.times))
	}
	if !hasValues || !hasTimes {
		return errors.New(`the object must have the arrays "values" and "timestamps"`)
	}
	if i := slices.IndexFunc(j.times, looksLikeSeconds); i >= 0 && !j.exact {
		return fmt.Errorf("timestamp %d looks like seconds, but must be in milliseconds; if it is in 1970, use precision=ms (--precision=ms)", j.times[i])
	}
	// VictoriaMetrics exports labels in another order, for which the store would have to keep a second key.
	slices.SortFunc(j.labels, compareLabelNames)
	for _, l := range j.labels {
		d.scratch = series.AppendKeyLabel(d.scratch, l.Name, l.Value)
	}
	d.scratch = j.more.appendTo(d.scratch)
	return nil
}

// maxEntrySamples splits a long line into several entries, so that its batch can be stored in parts.
const maxEntrySamples = 50_000

// add adds the line that was parsed last to the batch.
func (j *jsonLines) add(d *decoder) error {
	for from := 0; from == 0 || from < len(j.times); from += maxEntrySamples {
		if err := d.open(); err != nil {
			return err
		}
		for i := from; i < min(from+maxEntrySamples, len(j.times)); i++ {
			if err := d.count(); err != nil {
				return err
			}
			d.sample(series.Sample{T: j.times[i], V: j.values[i]})
		}
		key, err := d.keys.Take(len(d.scratch))
		if err != nil {
			return err
		}
		d.close(append(key, d.scratch...))
	}
	return nil
}

// quoteSpecialFloats puts quotes around NaN, +Inf and -Infinity. They are not JSON, but vmctl and Python write them.
func quoteSpecialFloats(line []byte) []byte {
	if !bytes.Contains(line, []byte("NaN")) && !bytes.Contains(line, []byte("Inf")) {
		return line
	}
	out, inString := make([]byte, 0, len(line)+len(line)/2), false
	for i := 0; i < len(line); {
		n := 1
		switch word := line[i:]; {
		case inString && word[0] == '\\':
			n = min(2, len(word))
		case word[0] == '"':
			inString = !inString
		case !inString && (word[0] == 'N' || word[0] == 'I' || word[0] == '+' || bytes.HasPrefix(word, []byte("-I"))) && i > 0 && line[i-1]|0x20 != 'e':
			if n = bytes.IndexAny(word, ",] \t"); n < 0 {
				return append(out, word...)
			}
			out, i = append(append(append(out, '"'), word[:n]...), '"'), i+n
			continue
		}
		out, i = append(out, line[i:i+n]...), i+n
	}
	return out
}

// readNumber reads a value of a sample.
func readNumber(it *jsoniter.Iterator) float64 {
	switch it.WhatIsNext() {
	case jsoniter.NilValue:
		it.ReadNil()
		return math.Float64frombits(value.StaleNaN)
	case jsoniter.StringValue:
		text := it.ReadString()
		v, err := strconv.ParseFloat(text, 64)
		if err != nil {
			it.ReportError("read value", fmt.Sprintf("%.40q is not a number", text))
		}
		return v
	}
	return it.ReadFloat64()
}
