package format

import (
	"github.com/apache/arrow-go/v18/arrow"
)

// Text returns functions that append value i of a column as CSV shows it, and report whether it is NULL.
// They panic if the array is corrupt.
func Text(f arrow.Field, arr arrow.Array) (appendValue func(dst []byte, i int) []byte, null func(i int) bool, err error) {
	p, _, err := newPrinter(f, arr, false)
	if !hasNulls(arr) {
		return p, func(int) bool { return false }, err
	}
	return p, func(i int) bool { return isNull(arr, i) }, err
}

// ArrowSchema returns the schema that the Arrow format has for a result.
func ArrowSchema(schema *arrow.Schema) *arrow.Schema { return arrowRecaster(schema).schema }

// BatchWriter is an Arrow stream of any transport.
type BatchWriter interface {
	Write(arrow.RecordBatch) error
	Close() error
}

// NewArrow returns an encoder of the Arrow format that writes to w, which must have the schema ArrowSchema(schema).
func NewArrow(w BatchWriter, schema *arrow.Schema) Encoder {
	return guard(&arrowEncoder{recaster: arrowRecaster(schema), w: w})
}
