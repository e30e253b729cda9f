package format

import (
	"io"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
)

// csvEncoder writes RFC 4180: a header, lines that end in CR LF, NULL as an
// empty field and empty text as "". A line of a single NULL is written "" too,
// since readers skip empty lines. See Options.Spreadsheet for its other kind.
type csvEncoder struct{ rows }

func newCSV(w io.Writer, schema *arrow.Schema, o Options) Encoder {
	return guard(&csvEncoder{newRows(w, schema, o)})
}

func (e *csvEncoder) begin() {
	if e.begun {
		return
	}
	e.begun = true
	if e.o.Spreadsheet {
		e.buf = append(e.buf, byteOrderMark...)
	}
	for i, f := range e.fields {
		if i > 0 {
			e.buf = append(e.buf, ',')
		}
		start := len(e.buf)
		e.buf = append(e.buf, f.Name...)
		e.buf = e.text(e.buf, start)
	}
	e.buf = append(e.buf, "\r\n"...)
}

func (e *csvEncoder) Write(b arrow.RecordBatch) error {
	if err := e.bind(b, textCell); err != nil {
		return err
	}
	e.begin()
	row := e.rowPrinter(b, e.field)
	for i := range int(b.NumRows()) {
		e.buf = append(row(e.buf, i), "\r\n"...)
		if err := e.flush(flushAt); err != nil {
			return err
		}
	}
	return e.flush(0)
}

func (e *csvEncoder) field(column int) printer {
	cell := &e.cells[column]
	isText := cell.spell == escaped || cell.spell == nested
	return func(dst []byte, i int) []byte {
		if column > 0 {
			dst = append(dst, ',')
		}
		if cell.null(i) {
			if len(e.cells) == 1 {
				dst = append(dst, `""`...)
			}
			return dst
		}
		start := len(dst)
		dst = cell.print(dst, i)
		if isText || start == len(dst) || e.o.Spreadsheet && !isNumber(cell.spell, dst[start:]) {
			dst = e.text(dst, start)
		}
		return dst
	}
}

// isNumber: infinities have a sign, but are no numbers to a spreadsheet.
func isNumber(s spelling, printed []byte) bool {
	return s == bare || s == wide || s == float && printed[len(printed)-1] != 'f'
}

// text makes a field of the text dst[start:].
func (e *csvEncoder) text(dst []byte, start int) []byte {
	if !e.o.Spreadsheet {
		return quoteCSV(dst, start, false)
	}
	text := Inert(string(dst[start:]))
	return quoteCSV(append(dst[:start], text...), start, strings.ContainsAny(text, ";\t"))
}

// byteOrderMark tells spreadsheets that the file is UTF-8.
const byteOrderMark = "\ufeff"

// formula is what a cell begins with that spreadsheets compute, or drop to compute
// what follows.
const formula = "=+-@＝＋－＠\t\r"

// Inert puts an apostrophe before whatever a spreadsheet could take for a formula: at
// the start, and after a semicolon, tab or line end, where some spreadsheets (by the
// language of their user) begin another cell.
func Inert(text string) string {
	var b strings.Builder
	done, starts := 0, true
	for i, r := range text {
		if starts && strings.ContainsRune(formula, r) {
			b.WriteString(text[done:i] + "'")
			done = i
		}
		starts = strings.ContainsRune(";\t\r\n", r) || starts && r == ' '
	}
	return b.String() + text[done:]
}

func (e *csvEncoder) Close() error {
	e.begin()
	return e.flush(0)
}

// quoteCSV quotes the field dst[start:] if it needs it, or must be, in place.
func quoteCSV(dst []byte, start int, must bool) []byte {
	quotes, need := 0, must || start == len(dst) || dst[start] == ' ' || dst[len(dst)-1] == ' '
	for _, c := range dst[start:] {
		if c > ',' {
			continue
		}
		switch c {
		case '"':
			quotes++
			need = true
		case ',', '\r', '\n':
			need = true
		}
	}
	if !need {
		return dst
	}
	from := len(dst)
	for range quotes + 2 {
		dst = append(dst, '"')
	}
	// From the back, so that nothing is overwritten before it has moved.
	to := len(dst) - 2
	for from--; from >= start; from-- {
		dst[to] = dst[from]
		to--
		if dst[from] == '"' {
			dst[to] = '"'
			to--
		}
	}
	dst[start] = '"'
	return dst
}
