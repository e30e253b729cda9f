package remote

import (
	"bytes"
	"context"
	"errors"
	"strings"

	"github.com/influxdata/line-protocol/v2/lineprotocol"

	"herringbone/storage/series"
)

// influxLines imports files of line protocol, such as those of influx_inspect export.
type influxLines struct {
	influxDecoder
	ctx    context.Context
	ending truncationCheck
}

func newInfluxLines(p importParams) (lineFormat, error) {
	f := &influxLines{influxDecoder: influxDecoder{options: p.influx, now: p.now, stringReason: series.ReasonUntranslated, oneUnit: true}, ctx: p.ctx}
	_, err := f.readParameters(influxV3Path, p.query) // As there, the default precision is auto.
	return f, err
}

func (*influxLines) longLines() bool { return false }

// cut does not end a piece inside a string that spans lines, unless that string takes half of the piece.
func (*influxLines) cut(piece []byte) int {
	end := afterLastLine(piece)
	if quote := bytes.LastIndexByte(piece[:end], '"'); quote > end/2 {
		start := afterLastLine(piece[:quote])
		if _, closed := influxLineLength(piece[start:end]); !closed && start > 0 {
			return start
		}
	}
	return end
}

func (f *influxLines) decode(d *decoder, piece []byte, first int, last bool) error {
	f.decoder = d
	return f.decodeLines(f.ctx, f.ending.trim(d, piece, first, last, influxTimestamp), first)
}

// Comments in the files of influx_inspect export.
var (
	ddlComment      = []byte("# DDL")
	databaseComment = []byte("# CONTEXT-DATABASE:")
	policyComment   = []byte("# CONTEXT-RETENTION-POLICY:")
)

// decodeLines decodes a body, or a piece of one that starts at line first.
func (d *influxDecoder) decodeLines(ctx context.Context, text []byte, first int) error {
	text, err := d.hideTabs(text)
	if err != nil {
		return err
	}
	for len(text) > 0 {
		section := d.nextSection(text)
		if err := d.decodeSection(ctx, section, first); err != nil {
			return err
		}
		if text = text[len(section):]; len(text) > 0 {
			first += bytes.Count(section, []byte("\n"))
		}
	}
	return nil
}

// nextSection returns the lines up to the next comment of influx_inspect that changes their meaning. It applies the
// comment that the section starts with.
func (d *influxDecoder) nextSection(text []byte) []byte {
	if text[0] != '#' && d.stringReason == series.ReasonText { // An ordinary write request.
		return text
	}
	end := 0
	for line := range bytes.Lines(text) {
		database, isDatabase := bytes.CutPrefix(line, databaseComment)
		policy, isPolicy := bytes.CutPrefix(line, policyComment)
		switch {
		case (isDatabase || isPolicy) && end > 0:
			return text[:end]
		case isDatabase:
			d.database, d.inDDL = contextName(database), false
		case isPolicy:
			d.policy = contextName(policy)
		case bytes.HasPrefix(line, ddlComment):
			d.inDDL = true
		case d.inDDL && bytes.HasPrefix(line, []byte("CREATE ")):
			blankOut(line, ' ')
		}
		end += len(line)
	}
	return text
}

// contextName returns the name in a CONTEXT comment. Its length is bounded, because it outlives its piece.
func contextName(text []byte) string {
	return strings.TrimSpace(string(text[:min(len(text), 64<<10)]))
}

func (d *influxDecoder) decodeSection(ctx context.Context, text []byte, first int) error {
	if err := d.rejectOpenQuotes(ctx, text, first); err != nil {
		return err
	}
	for lines, n := lineprotocol.NewDecoderWithBytes(text), 0; lines.Next(); n++ {
		if n%1024 == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		if t, err := d.readLine(lines); err != nil {
			if syntax := new(lineprotocol.DecodeError); errors.As(err, &syntax) {
				syntax.Line += int64(first - 1)
			}
			d.setAside.Reject(series.ReasonUntranslated, 1, err.Error)
		} else if err := d.addLine(t); err != nil {
			return err
		}
	}
	return nil
}
