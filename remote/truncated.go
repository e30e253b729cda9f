package remote

import (
	"bytes"
	"errors"
	"regexp"
)

// Patterns for a timestamp at the end of a line. Shorter numbers are what people type to try things out.
var (
	textTimestamp   = regexp.MustCompile(`[ \t}][-+]?(?:[0-9.][-+0-9.eE]*|(?i:nan|inf|infinity))[ \t]+([0-9]{9,})(?:\.[0-9]*)?$`)
	influxTimestamp = regexp.MustCompile(` ([0-9]{9,})$`)
)

var errCutLine = errors.New("the file is truncated: its last line has no line break, and its timestamp is missing or shorter than the previous one")

// truncationCheck finds a last line that was cut off, but still looks valid, in formats that have no end marker.
type truncationCheck struct {
	digits int // Of the timestamp in the last complete line.
}

// trim returns the next piece of a file without such a line, which it rejects.
func (c *truncationCheck) trim(d *decoder, piece []byte, first int, last bool, timestamp *regexp.Regexp) []byte {
	digits := func(line []byte) int {
		const enough = 512 // For a value and a timestamp.
		line = bytes.TrimSpace(line)
		if m := timestamp.FindSubmatch(line[max(0, len(line)-enough):]); m != nil && line[0] != '#' {
			return len(m[1])
		}
		return 0
	}
	end := afterLastLine(piece)
	if end > 0 {
		c.digits = digits(piece[afterLastLine(piece[:end-1]):end])
	}
	if rest := bytes.TrimSpace(piece[end:]); !last || len(rest) == 0 || rest[0] == '#' || digits(rest) >= c.digits {
		return piece
	}
	d.rejectLine(first+bytes.Count(piece, []byte("\n")), errCutLine)
	return piece[:end]
}
