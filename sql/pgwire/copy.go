package pgwire

import (
	"bytes"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"

	"herringbone/sql/syntax"
)

// headerBytes is the size of a message's type and length.
const headerBytes = 5

// copyOptions describe the text and CSV formats of COPY.
type copyOptions struct {
	csv, header     bool
	delimiter, null string
}

// parseCopy parses COPY (query) TO STDOUT and COPY table (columns) TO STDOUT.
func parseCopy(text string) (*command, error) {
	tokens := syntax.Tokens(text)
	depth, open := 0, 0
	for i, t := range tokens {
		switch word := syntax.Fold(text[t.Start:t.End]); {
		case word == "(":
			if depth++; open == 0 {
				open = i
			}
		case word == ")":
			depth--
		case depth == 0 && word == "from":
			return nil, errorf(readOnly, "cannot execute COPY FROM: this connection is read-only")
		case depth == 0 && word == "to" && i > 1 && (open == 0 || text[tokens[i-1].Start] == ')'):
			m := &command{tag: "COPY", query: "SELECT * FROM " + text[tokens[1].Start:t.Start]}
			if open > 0 {
				m.query = text[tokens[open].End:tokens[i-1].Start]
			}
			if open > 1 {
				m.query = "SELECT " + m.query + " FROM " + text[tokens[1].Start:tokens[open].Start]
			}
			return m, m.parseCopyOptions(text[t.End:])
		}
	}
	return nil, errorf(syntaxError, "expected COPY (query) TO STDOUT")
}

// parseCopyOptions parses what follows TO, in the syntax with or without parentheses.
func (m *command) parseCopyOptions(text string) error {
	w := words(strings.NewReplacer(`E'\t'`, "'\t'", `e'\t'`, "'\t'", `E'\\N'`, `'\N'`).Replace(text))
	if len(w) == 0 || w[0] != "stdout" {
		return errorf(notSupported, `COPY can only write to STDOUT; in psql, use \copy`)
	}
	o, values := &m.copy, map[string]string{}
	for i := 1; i < len(w); i++ {
		switch word := syntax.Fold(w[i]); word {
		case "with", "(", ")", ",", "format":
		case "text", "csv", "binary":
			o.csv, m.binary = word == "csv", word == "binary"
		case "header":
			if o.header = true; i+1 < len(w) {
				if at := slices.Index([]string{"true", "on", "1", "false", "off", "0"}, syntax.Fold(w[i+1])); at >= 0 {
					o.header, i = at < 3, i+1
				}
			}
		case "delimiter", "null":
			if i++; i < len(w) && w[i] == "as" {
				i++
			}
			if i == len(w) {
				return errorf(syntaxError, "COPY option %s requires a value", word)
			}
			values[word] = w[i]
		default:
			return errorf(notSupported, "COPY option %.100q is not supported: use FORMAT, HEADER, DELIMITER or NULL", word)
		}
	}
	if o.delimiter, o.null = "\t", `\N`; o.csv {
		o.delimiter, o.null = ",", ""
	}
	if v, ok := values["delimiter"]; ok {
		o.delimiter = v
	}
	if v, ok := values["null"]; ok {
		o.null = v
	}
	switch {
	case m.binary && (o.header || len(values) > 0):
		return errorf(syntaxError, "the binary format of COPY has no options")
	case len(o.delimiter) != 1 || strings.ContainsAny(o.delimiter, "\r\n\\\".abcdefghijklmnopqrstuvwxyz0123456789"):
		return errorf(invalidValue, "%.100q cannot be the delimiter of COPY", o.delimiter)
	case len(o.null) > maxSettingBytes || strings.ContainsAny(o.null, "\r\n\""+o.delimiter):
		return errorf(invalidValue, "%.100q cannot stand for NULL in COPY", o.null)
	}
	return nil
}

func (c *conn) copyOut(outer *portal) error {
	p, m := outer.inner(), outer.command
	if err := c.open(p, true); err != nil {
		return err
	}
	defer p.close()
	code := formatOf(p.formats, 0)
	c.send(&pgproto3.CopyOutResponse{OverallFormat: byte(code), ColumnFormatCodes: slices.Repeat([]uint16{uint16(code)}, len(p.columns))})
	var line []byte
	var decoded pgproto3.DataRow
	if m.binary { // Clients expect the header in the same message as the first row.
		line = []byte("PGCOPY\n\xff\r\n\x00" + "\x00\x00\x00\x00\x00\x00\x00\x00")
	} else if m.copy.header {
		var names [][]byte
		for _, col := range p.columns {
			names = append(names, []byte(col.name))
		}
		c.send(&pgproto3.CopyData{Data: m.copy.appendLine(nil, names)})
	}
	sent, _, err := c.sendRows(p.rows, 0, func(dst, row []byte) ([]byte, error) {
		if m.binary {
			line = append(line, row[headerBytes:]...)
		} else if err := decoded.Decode(row[headerBytes:]); err == nil {
			line = m.copy.appendLine(line, decoded.Values)
		} else {
			return nil, err
		}
		data := pgproto3.CopyData{Data: line}
		line = line[:0]
		return data.Encode(dst)
	})
	if err != nil {
		return err
	}
	if m.binary {
		c.send(&pgproto3.CopyData{Data: append(line, 0xff, 0xff)})
	}
	c.send(&pgproto3.CopyDone{})
	c.complete("COPY", sent)
	return nil
}

func (o copyOptions) appendLine(dst []byte, values [][]byte) []byte {
	for i, v := range values {
		if i > 0 {
			dst = append(dst, o.delimiter...)
		}
		switch {
		case v == nil:
			dst = append(dst, o.null...)
		case !o.csv:
			dst = o.appendEscaped(dst, v)
		case string(v) == o.null || len(values) == 1 && string(v) == `\.` || bytes.ContainsAny(v, "\r\n\""+o.delimiter):
			dst = append(append(append(dst, '"'), bytes.ReplaceAll(v, []byte(`"`), []byte(`""`))...), '"')
		default:
			dst = append(dst, v...)
		}
	}
	return append(dst, '\n')
}

func (o copyOptions) appendEscaped(dst, value []byte) []byte {
	for _, b := range value {
		switch {
		case b >= '\b' && b <= '\r':
			dst = append(dst, '\\', "btnvfr"[b-'\b'])
		case b == '\\' || b == o.delimiter[0]:
			dst = append(dst, '\\', b)
		default:
			dst = append(dst, b)
		}
	}
	return dst
}
