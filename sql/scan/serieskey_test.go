package scan

import (
	"errors"
	"slices"
	"testing"
)

// The files of this view have been delivered already, so only the table of series can make the gate refuse it.
func TestGateRefusesTheKeyOfAHiddenSeries(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	for range 2 { // Both files have both series.
		r.write(10, "__name__", "m", "job", "shop")
		r.write(10, "__name__", "m", "job", "web")
		r.flush()
	}
	ref := r.ref("m")
	ref.Definition.AddSeriesKey()
	st, session := r.begin(Env{NoIndex: true})
	_, err := show(st, ref, nil)
	r.must(err)
	want := []loadedTable{{rows: 2, columns: 2}}
	if !slices.Equal(session.tables, want) {
		t.Fatalf("the worker got the tables %+v, want %+v", session.tables, want)
	}

	st.gate.filter = jobs("shop")
	if err := st.tables[0].Show(Step{}); !errors.Is(err, errHiddenSeries) || len(session.tables) != 1 {
		t.Errorf("got the error %v and the tables %+v", err, session.tables)
	}
}
