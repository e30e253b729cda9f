// Package ducktest reads answers of DuckDB for tests.
package ducktest

import (
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
)

// Result is an answer as it comes: *duck.Result and *worker.Rows are such.
type Result interface {
	Next() bool
	Batch() arrow.RecordBatch
	Err() error
	Close()
}

// Texts reads a result to its end and closes it. It returns a string a row, its values
// as text with | between them.
func Texts(r Result) ([]string, error) {
	defer r.Close()
	var out []string
	for r.Next() {
		b := r.Batch()
		for row := range int(b.NumRows()) {
			var cells []string
			for c := range int(b.NumCols()) {
				cells = append(cells, strings.Clone(b.Column(c).ValueStr(row))) // It points into the batch.
			}
			out = append(out, strings.Join(cells, "|"))
		}
	}
	return out, r.Err()
}
