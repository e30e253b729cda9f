package remote

import (
	"net/http"

	"herringbone/remote/table"
	"herringbone/storage/series"
)

// csvLines connects the table importer to a stream.
type csvLines struct {
	file    *table.CSV
	columns int // The most fields in any record so far.
}

func newCSVLines(p importParams) (lineFormat, error) {
	o, err := table.ParseOptions(p.query)
	o.Extra, o.Now, o.Separator = p.extra, p.now, p.influx.Separator
	return &csvLines{file: table.NewCSV(o)}, err
}

// WarningHeader is the response header for each guess about an imported file that the user should check.
const WarningHeader = "X-Herringbone-Warning"

// Warnings returns the values of WarningHeader.
func (c *csvLines) Warnings() []string { return c.file.Mapping().Warnings() }

func (*csvLines) longLines() bool { return true }

func (c *csvLines) cut(piece []byte) int {
	end, _ := c.file.Scan(piece, true)
	return end
}

const (
	// maxCSVFields bounds a record, because a field of one byte takes csvFieldBytes of memory.
	maxCSVFields  = 100_000
	csvFieldBytes = 512
	csvCellBytes  = 64 // Of the rows that decide the mapping.
)

func (c *csvLines) decode(d *decoder, piece []byte, first int, last bool) error {
	_, fields := c.file.Scan(piece, false)
	if fields > maxCSVFields {
		return refuse(http.StatusRequestEntityTooLarge, "a row at or after line %d has %d columns, the limit is %d", first, fields, maxCSVFields)
	}
	c.columns = max(c.columns, fields)
	memory := csvFieldBytes * c.columns
	if c.file.Mapping() == nil {
		memory += csvCellBytes * min(len(piece), table.SampleRows*fields, table.SampleCells+fields)
	}
	if err := d.reserve(int64(memory)); err != nil {
		return err
	}
	err := c.file.Decode(piece, first, d.labelLimits.Labels, tableSink{d})
	if err == nil && last {
		c.file.EndTable()
	}
	return err
}

// tableSink adds the series of a table to the decoder's batch.
type tableSink struct{ d *decoder }

func (s tableSink) Reject(reason series.Reason, n int, example func() string) {
	s.d.setAside.Reject(reason, n, example)
}

func (s tableSink) Series(text string, samples []series.Sample, _ []series.Histogram) error {
	if err := s.d.open(); err != nil {
		return err
	}
	key, err := s.d.keys.Take(len(text))
	if err != nil {
		return err
	}
	for _, sample := range samples {
		if err := s.d.count(); err != nil {
			return err
		}
		s.d.sample(sample)
	}
	s.d.close(append(key, text...))
	return nil
}
