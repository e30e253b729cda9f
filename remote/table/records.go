package table

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"strings"
)

// maxMultilineField is the length at which a quoted field that spans lines counts as unclosed.
const maxMultilineField = 4 << 20

var (
	errOpenQuote = errors.New("a quote is not closed")
	errBareCR    = errors.New("a carriage return outside quotes shows that the file mixes line endings; convert them all to LF or CRLF")
)

// records splits CSV text. Unlike encoding/csv, it can stop at a record that may continue in the next piece of the
// file, and an unclosed quote costs only its own line.
type records struct {
	text      []byte
	delimiter byte
	more      bool // More text follows.

	at   int // The offset of the next record.
	line int // Its line number.
}

// next calls field for each field of the next record, with the text between its quotes if it is quoted. ok is false if
// there is no complete record. err is errOpenQuote or nil.
func (r *records) next(field func(text []byte, quoted bool)) (ok bool, err error) {
	text, i := r.text, r.at
	if i == len(text) {
		return false, nil
	}
	for ; ; i++ {
		start, quoted := i, false
		for i < len(text) && text[i] == ' ' && r.delimiter != ' ' {
			i++
		}
		if err == nil && i < len(text) && text[i] == '"' {
			n, closed := r.closingQuote(text[i+1:])
			switch {
			case closed:
				field(text[i+1:i+1+n], true)
				i, quoted = i+n+2, true
			case r.more && i+1+n >= len(text):
				return false, nil
			default:
				err = errOpenQuote
			}
		}
		for i < len(text) && text[i] != r.delimiter && text[i] != '\n' {
			i++
		}
		last := i == len(text) || text[i] == '\n'
		if !quoted && last {
			field(bytes.TrimSuffix(text[start:i], []byte("\r")), false)
		} else if !quoted {
			field(text[start:i], false)
		}
		if i == len(text) && r.more {
			return false, nil
		}
		if last {
			end := min(i+1, len(text))
			r.line, r.at = r.line+bytes.Count(text[r.at:end], []byte("\n")), end
			return true, err
		}
	}
}

// closingQuote returns the offset of the quote that ends a field, or of the byte that shows there is none. A field may
// contain bare quotes, but not if it spans lines: it would swallow the rows in between.
func (r *records) closingQuote(text []byte) (n int, closed bool) {
	var bareQuote, newline bool
	for ; n < len(text); n++ {
		switch rest := text[n+1:]; {
		case text[n] != '"':
			newline = newline || text[n] == '\n'
		case r.endsField(rest):
			return n, true
		case rest[0] == '"':
			n++
		default:
			bareQuote = true
		}
		if newline && (bareQuote || n >= maxMultilineField) {
			break
		}
	}
	return n, false
}

func (r *records) endsField(rest []byte) bool {
	for len(rest) > 0 && rest[0] == ' ' && r.delimiter != ' ' {
		rest = rest[1:]
	}
	return len(rest) == 0 || rest[0] == r.delimiter || rest[0] == '\n' || rest[0] == '\r' && (len(rest) == 1 || rest[1] == '\n')
}

// unquotedLine returns the next record with its newline, if it has one and no quotes. Every delimiter then ends a field.
func (r *records) unquotedLine() (line []byte, ok bool) {
	line = r.text[r.at:]
	line = line[:bytes.IndexByte(line, '\n')+1]
	return line, len(line) > 0 && bytes.IndexByte(line, '"') < 0
}

// skip passes over a record without allocating, and returns its number of fields, or 0 if there is none.
func (r *records) skip() (fields int) {
	if line, ok := r.unquotedLine(); ok {
		r.at, r.line = r.at+len(line), r.line+1
		return 1 + bytes.Count(line, []byte{r.delimiter})
	}
	if ok, _ := r.next(func([]byte, bool) { fields++ }); !ok {
		return 0
	}
	return fields
}

// read reads the next record that is not blank into row, reusing its cells.
func (r *records) read(row *Row, o *Options) bool {
	for {
		*row = Row{Number: r.line, Cells: row.Cells[:0]}
		isPlain := o.encoding == nil && r.readPlain(row)
		if !isPlain && !r.readAny(row, o) {
			return false
		}
		if slices.ContainsFunc(row.Cells, func(c Cell) bool { return strings.Trim(c.Text, " \t\r\x1a") != "" }) {
			return true
		}
	}
}

// readPlain is a faster readAny for UTF-8. It reads nothing unless the record is a line without quotes or bare carriage returns.
func (r *records) readPlain(row *Row) bool {
	line, ok := r.unquotedLine()
	if !ok {
		return false
	}
	content := bytes.TrimSuffix(line[:len(line)-1], []byte("\r"))
	if bytes.IndexByte(content, '\r') >= 0 {
		return false
	}
	text, start := string(content), 0
	for i := range len(text) {
		if text[i] == r.delimiter {
			row.Cells, start = append(row.Cells, Cell{Text: text[start:i]}), i+1
		}
	}
	row.Cells = append(row.Cells, Cell{Text: text[start:]})
	r.at, r.line = r.at+len(line), r.line+1
	return true
}

// readAny appends the cells of the next record to row, and reports whether there is a complete one.
func (r *records) readAny(row *Row, o *Options) bool {
	ok, err := r.next(func(raw []byte, quoted bool) {
		if !quoted && bytes.IndexByte(bytes.TrimRight(raw, "\r"), '\r') > 0 {
			row.Err = errBareCR
		}
		if o.encoding != nil {
			raw, _ = o.encoding.NewDecoder().Bytes(raw) // Every byte has a decoding.
		}
		text := string(raw)
		if quoted {
			text = strings.ReplaceAll(strings.ReplaceAll(text, `""`, `"`), "\r\n", "\n")
		}
		row.Cells = append(row.Cells, Cell{Text: text})
	})
	row.Err = cmp.Or(row.Err, err)
	return ok
}
