package sqlrows

import (
	"runtime"
	"slices"
	"strconv"
	"sync"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql"
	"herringbone/storage/budget/budgettest"
)

// There are more statements than workers, and each needs more than the small lane.
func TestStatementsWaitForMemory(t *testing.T) {
	t.Parallel()
	memory := budgettest.New(t, 40_000_000, 0)
	r := newRig(t, func(_ *rig, o *sql.EngineOptions) { o.Memory = memory })
	points := make([]point, 5000)
	for i := range points {
		points[i] = point{labels.FromStrings("__name__", "m", "host", strconv.Itoa(i)), start, 1}
	}
	r.write(points...)
	others := budgettest.FillLarge(t, memory)
	var statements sync.WaitGroup
	for range 5 {
		statements.Go(func() {
			if rows, err := r.ask(sql.Request{SQL: "SELECT count(*) FROM m"}); err != nil || !slices.Equal(rows, []string{"5000"}) {
				t.Errorf("got %v, %v", rows, err)
			}
		})
	}
	for !memory.Busy() && !t.Failed() {
		runtime.Gosched()
	}
	r.counts("while the others wait", map[string]string{"SELECT 1": "1"})
	others.Close()
	statements.Wait()
	if n := memory.Reserved(); n != 0 {
		t.Errorf("%d bytes are still reserved", n)
	}
}
