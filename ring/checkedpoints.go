package ring

import (
	"encoding/base64"
	"slices"

	"herringbone/storage/series"
)

// headerCheckedPoints carries series.Entry.CheckedPoint for a forwarded batch. It is a header because the previous release
// ignores that, but would reject another record in the batch.
//
// The value is base64 of one pointMark for each entry, four to a byte from the lowest bits up. Missing marks are unchecked.
// The marks of all entries can be followed by a bit for each, which stands for series.ExactStart. Release 0.11.0 ignores those.
const headerCheckedPoints = "Herringbone-Checked-Points"

type pointMark = byte

const (
	unchecked      pointMark = iota
	startsPoint              // The entry is the first of a checked data point.
	continuesPoint           // It belongs to the same data point as the previous entry.

	markBits     = 2
	marksPerByte = 8 / markBits

	// maxMarks keeps the header below the server's limit of 1 MiB. Further entries of a batch are not checked.
	maxMarks = 1 << 20
)

// encodeCheckedPoints returns the value of headerCheckedPoints, which is empty if no entry is checked.
func encodeCheckedPoints(b *series.Batch) string {
	var marks []byte
	for i := range min(len(b.Entries), maxMarks) {
		point := b.Entries[i].CheckedPoint
		if point == 0 {
			continue
		}
		mark := startsPoint
		if i > 0 && point == b.Entries[i-1].CheckedPoint {
			mark = continuesPoint
		}
		for len(marks) <= i/marksPerByte {
			marks = append(marks, unchecked)
		}
		marks[i/marksPerByte] |= mark << (i % marksPerByte * markBits)
	}
	isExact := func(e series.Entry) bool { return e.CheckedPoint&series.ExactStart != 0 }
	if len(b.Entries) <= maxMarks && slices.ContainsFunc(b.Entries, isExact) {
		bits := make([]byte, (len(b.Entries)+7)/8)
		for i, e := range b.Entries {
			if isExact(e) {
				bits[i/8] |= 1 << (i % 8)
			}
		}
		marks = slices.Concat(marks, make([]byte, markBytes(b)-len(marks)), bits)
	}
	return base64.RawStdEncoding.EncodeToString(marks)
}

// markBytes is the length of the marks for all entries.
func markBytes(b *series.Batch) int { return (len(b.Entries) + marksPerByte - 1) / marksPerByte }

// decodeCheckedPoints applies the value of headerCheckedPoints to a batch. The points get new numbers.
func decodeCheckedPoints(header string, b *series.Batch) error {
	marks, err := base64.RawStdEncoding.DecodeString(header)
	if err != nil {
		return series.Errorf(series.ErrInvalid, "decode the header %s: %w", headerCheckedPoints, err)
	}
	exact := marks[min(len(marks), markBytes(b)):]
	var point uint32
	for i := range min(len(b.Entries), len(marks)*marksPerByte) {
		mark := marks[i/marksPerByte] >> (i % marksPerByte * markBits) & (1<<markBits - 1)
		if mark == startsPoint {
			point++
		}
		if mark != unchecked {
			b.Entries[i].CheckedPoint = point
		}
		if i/8 < len(exact) && exact[i/8]>>(i%8)&1 != 0 {
			b.Entries[i].CheckedPoint |= series.ExactStart
		}
	}
	return nil
}
