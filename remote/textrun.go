package remote

import (
	"bytes"
	"strconv"

	"herringbone/storage/series"
)

// In an export, most lines repeat the series of the line before, and Prometheus' parser spends most of its time on their
// labels. This file reads the simplest of these lines without it. Any other line is left to the parser, including all errors.

// continueSeries adds the lines that follow a parsed sample and have the same series, spelled as part. text starts after
// the part of that sample. It returns the offset in text of the end of the last line that it has added, or 0 if there is none.
func (t *textLines) continueSeries(d *decoder, part, text []byte) (end int, err error) {
	next := lineEnd(text, 0) + 1
	if next >= len(text) || !bytes.HasPrefix(text[next:], part) {
		return 0, nil
	}
	isOpen := t.key != nil && bytes.Equal(part, t.part) // A _created line is not a series.
	if _, _, endsAtNewline := t.plainSample(text[:next-1]); !isOpen || !endsAtNewline {
		return 0, nil
	}
	for bytes.HasPrefix(text[next:], part) {
		newline := lineEnd(text, next+len(part))
		v, timestamp, ok := t.plainSample(text[next+len(part) : newline])
		if !ok || newline == len(text) {
			break
		}
		if err := d.count(); err != nil {
			return end, err
		}
		at, _ := t.millis(timestamp)
		d.sample(series.Sample{T: at, V: v, Start: t.point.start})
		end, next = newline, newline+1
	}
	return end, nil
}

// plainSample reads the rest of a line, if that is a decimal value and a timestamp, each after one space. It returns
// them as the running parser would.
func (t *textLines) plainSample(text []byte) (v float64, timestamp int64, ok bool) {
	text, hasSpace := bytes.CutPrefix(text, []byte(" "))
	valueText, timeText, _ := bytes.Cut(text, []byte(" "))
	v, ok = parseDecimal(valueText)
	if !hasSpace || !ok {
		return 0, 0, false
	}
	if t.parsing == openMetrics {
		seconds, ok := parseDecimal(timeText)
		return v, int64(seconds * 1000), ok
	}
	unsigned, err := strconv.ParseUint(string(timeText), 10, 63)
	return v, int64(unsigned), err == nil
}

// parseDecimal reads a finite number that is not in one of Go's own notations.
func parseDecimal(text []byte) (v float64, ok bool) {
	for _, c := range text {
		isDigit := c >= '0' && c <= '9'
		if !isDigit && c != '.' && c != '-' && c != '+' && c != 'e' {
			return 0, false
		}
	}
	v, err := strconv.ParseFloat(string(text), 64)
	return v, err == nil
}
