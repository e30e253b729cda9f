// Package table turns the rows of a CSV or Parquet file into series.
//
// A source supplies columns and rows. NewMapping decides the role and format of each column once, from the options and
// the first rows, and fails if they are ambiguous. An Importer applies the mapping: every value goes to its Sink, as a
// sample or as a rejection. CSV is the source for text; the Parquet source is in adapter/transfer.
package table

import (
	"fmt"
	"regexp"
	"strings"
	"sync"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// Type is what a file declares about a column.
type Type uint8

// The column types. Columns of plain CSV are Untyped.
const (
	Untyped   Type = iota
	String         // Any type that has a text form and is none of the following.
	Numeric        // Cell.Number is the value.
	Instant        // Cell.Number is a Unix timestamp in milliseconds.
	WallClock      // Like Instant, but in an unknown time zone.
	LabelMap       // The source puts the entries in Row.Labels.
	Nested         // Cannot be imported.
	Internal       // The source interprets or skips it.
)

// Header describes the columns of a table.
type Header struct {
	Columns []Column
	// Verbatim is set for files that programs write. Their names and labels are not trimmed or simplified.
	Verbatim bool

	zone    string // From the annotation #timezone.
	grouped bool   // The table is part of an InfluxDB query result, whose other tables can have other columns.
	titles  []Row  // Above the header.
	units   []Row  // Between the header and the data.
}

// Column is one column of a Header.
type Column struct {
	Heading string
	Type    Type
	Label   string // The label name, if it differs from the heading.

	datatype, group string // From InfluxDB annotations.
}

// Cell is one field of a row. The zero value is empty.
type Cell struct {
	Text     string
	Number   float64
	IsNumber bool // If so, Text is only needed where Mapping.NeedsText says so.
}

// Row is one row of a table. It can have fewer cells than there are columns.
type Row struct {
	Number int // The line of a CSV file, or the row of a Parquet file.
	Cells  []Cell
	Err    error // If set, the values of the row are rejected.

	Labels    []labels.Label    // In addition to those of label columns.
	Start     int64             // The start timestamp of the samples.
	Histogram *series.Histogram // Replaces the cell of the value column.
}

// Sink receives the result of an import.
type Sink interface {
	// Series receives some samples of one series, which it may keep. The labels of key are not sorted.
	Series(key string, samples []series.Sample, histograms []series.Histogram) error
	// Reject counts n values that could not be read.
	Reject(reason series.Reason, n int, example func() string)
}

// A mapping is decided from the first SampleRows rows, or from fewer if they have more than SampleCells cells.
const SampleRows, SampleCells = 1000, 200_000

// lazyRegexp compiles an expression on first use. Every command of the binary would otherwise pay for it at startup.
func lazyRegexp(expression string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expression) })
}

func invalid(format string, args ...any) error {
	return series.Errorf(series.ErrInvalid, format, args...)
}

// option spells an option for both kinds of user: as a flag and as a URL parameter.
func option(parameter string) string {
	return fmt.Sprintf("--%s (%s)", strings.ReplaceAll(parameter, "_", "-"), parameter)
}

func startsWithDigit(text string) bool {
	text = strings.TrimPrefix(strings.TrimSpace(text), "-")
	return text != "" && text[0] >= '0' && text[0] <= '9'
}

// textAt returns the trimmed text of a cell, or "" if the row is too short.
func (r *Row) textAt(i int) string {
	if i >= len(r.Cells) {
		return ""
	}
	return strings.TrimSpace(r.Cells[i].Text)
}
