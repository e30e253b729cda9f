package pgwire

import (
	"strings"
	"testing"

	"herringbone/sql"
)

func TestDroppedSamplesAdviseWhatAForeignTableAllows(t *testing.T) {
	got := adviseFDW(&pgError{code: limitExceeded, message: "samples were dropped" + sql.DownsamplingAdvice}).message
	if strings.Contains(got, "promql") || !strings.Contains(got, "time > (SELECT now() - ") {
		t.Errorf("got %q, want a subquery as the advice, and no promql()", got)
	}
}
