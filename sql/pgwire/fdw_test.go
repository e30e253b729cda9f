package pgwire

import (
	"strings"
	"testing"

	"herringbone/sql"
)

func TestIncompleteResultAdvisesWhatAForeignTableAllows(t *testing.T) {
	got := errFDWIncomplete("samples were replaced" + sql.DownsamplingAdvice).Error()
	if strings.Contains(got, "promql") || !strings.Contains(got, "time > (SELECT now() - ") {
		t.Errorf("got %q, want a subquery as the advice, and no promql()", got)
	}
}
