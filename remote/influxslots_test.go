package remote

import (
	"fmt"
	"testing"

	"herringbone/storage/series"
)

func TestSlotsRepeatOnlyForTheSameSeriesAndTime(t *testing.T) {
	tag := func(sum uint64, name string, value int) uint64 {
		return sum + hashOfTag(series.AppendKeyLabel(nil, []byte(name), fmt.Append(nil, value)))
	}
	var s slots
	for i := range 5000 {
		line := hashOfLine(tag(tag(0, "a", i%10), "b", i/10%10), int64(i/100))
		s.add(line, []byte("cpu_user"))
		s.add(line, []byte("cpu_system"))
	}
	if s.mayRepeat() {
		t.Error("distinct samples may repeat")
	}
	s.add(hashOfLine(tag(tag(0, "b", 7), "a", 3), 20), []byte("cpu_system"))
	if !s.mayRepeat() {
		t.Error("a repeated sample with its tags in another order was not found")
	}
}
