package pgwire

import (
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"herringbone/sql/syntax"
)

// A cursor is a portal that DECLARE has created.

func parseDeclare(text string, w []string) (*command, error) {
	m := &command{tag: "DECLARE CURSOR"}
	for i := 2; i < len(w)-1; i++ {
		switch w[i] {
		case "binary":
			m.binary = true
		case "hold":
			m.hold = w[i-1] == "with"
		case "scroll":
			if w[i-1] != "no" {
				return nil, errForwardOnly
			}
		case "for":
			m.name, m.query = w[1], text[syntax.Tokens(text)[i+1].Start:]
			return m, nil
		case "cursor", "no", "with", "without", "insensitive", "asensitive":
		default:
			return nil, errorf(syntaxError, "unexpected %.100q in DECLARE", w[i])
		}
	}
	return nil, errorf(syntaxError, "expected DECLARE name CURSOR FOR query")
}

var errForwardOnly = errorf(notSupported, "cursors can only move forward, by NEXT, ALL or a positive number of rows")

// parseFetch parses what follows FETCH or MOVE.
func parseFetch(tag string, w []string) (*command, error) {
	if len(w) == 0 {
		return nil, errorf(syntaxError, "expected the name of a cursor")
	}
	m := &command{tag: tag, name: w[len(w)-1], count: 1}
	w = slices.DeleteFunc(w[:len(w)-1], func(word string) bool { return word == "forward" || word == "next" || word == "from" || word == "in" })
	switch {
	case len(w) == 0:
	case len(w) == 1 && w[0] == "all":
		m.count = 0
	default:
		var err error
		if m.count, err = strconv.ParseInt(w[0], 10, 64); err != nil || m.count < 1 || len(w) > 1 {
			return nil, errForwardOnly
		}
	}
	return m, nil
}

// inner returns a portal for the query in DECLARE or COPY.
func (p *portal) inner() *portal {
	m := p.command
	inner := &portal{statement: p.query(), values: p.values, hold: m.hold, bytes: max(p.bytes, p.size())}
	if m.binary {
		inner.formats = []int16{pgproto3.BinaryFormat}
	}
	return inner
}

// query returns the query in DECLARE or COPY. It shares the types of the parameters with s.
func (s *statement) query() *statement {
	return &statement{source: source{text: s.command.query, offset: -1}, declared: s.declared, params: s.params, uses: s.uses}
}

func (c *conn) declare(p *portal) error {
	cursor, name := p.inner(), p.command.name
	if c.status == 'I' && !cursor.hold {
		return errorf(noTransaction, "DECLARE CURSOR can only be used in transaction blocks")
	}
	if err := c.admitPortal(name, cursor); err != nil {
		return err
	}
	if err := c.open(cursor, true); err != nil {
		return err
	}
	c.portals[name] = cursor
	c.interrupt.Store(nil)
	return nil
}

// cursor returns an open portal that has rows.
func (c *conn) cursor(name string) (*portal, error) {
	p := c.portals[name]
	if p == nil || p.command != nil {
		return nil, errorf(undefinedPortal, "cursor %.100q does not exist", name)
	}
	return p, c.open(p, true)
}

// fetchCursor runs FETCH or MOVE. limit is that of the Execute message.
func (c *conn) fetchCursor(p *portal, limit int64) error {
	m := p.command
	cursor, err := c.cursor(m.name)
	if err != nil {
		return err
	}
	var format rowFormat
	switch {
	case m.tag == "MOVE":
		format = func(dst, _ []byte) ([]byte, error) { return dst, nil }
	case limit > 0 && (m.count == 0 || limit < m.count):
		return errorf(notSupported, "FETCH cannot return more rows than the driver's fetch size of %d", limit)
	case !slices.Equal(p.formats, cursor.formats):
		if err := checkFormats(p.formats, len(cursor.columns)); err != nil {
			return err
		}
		format = c.reformat(cursor, p.formats)
	}
	sent, _, err := c.sendRows(cursor.rows, m.count, format)
	if err == nil {
		c.complete(m.tag, sent)
	}
	return err
}

// reformat converts the rows of a cursor to the formats that a FETCH asks for.
func (c *conn) reformat(cursor *portal, formats []int16) rowFormat {
	var decoded pgproto3.DataRow
	return func(dst, row []byte) (_ []byte, err error) {
		if err := decoded.Decode(row[headerBytes:]); err != nil {
			return nil, err
		}
		for i, value := range decoded.Values {
			from, col := formatOf(cursor.formats, i), cursor.columns[i]
			if value == nil || from == formatOf(formats, i) || col.oid == pgtype.TextOID || col.oid == pgtype.JSONOID {
				continue
			}
			if decoded.Values[i], err = convert(c.types, col.oid, from, value, []byte{}); err != nil {
				return nil, errorf(dataException, "column %q: %v", col.name, err)
			}
		}
		return decoded.Encode(dst)
	}
}
