package transfer

import (
	"math"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

func TestInstantRejectsNumbersThatAreNotTimes(t *testing.T) {
	b := array.NewFloat64Builder(memory.DefaultAllocator)
	b.AppendValues([]float64{1.7e18, math.NaN(), 1e300, math.Inf(1), math.Inf(-1)}, nil)
	column := b.NewArray()
	if got, err := instant(column, 0); err != nil || got != 1.7e12 {
		t.Errorf("nanoseconds: got %d, %v", got, err)
	}
	for row := 1; row < column.Len(); row++ {
		if got, err := instant(column, row); err == nil {
			t.Fatalf("%s was read as %d", column.ValueStr(row), got)
		}
	}
}
