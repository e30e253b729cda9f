package transfer

import (
	"fmt"
	"testing"
)

// The harmless rejections of a second HA replica must not hide a limit.
func TestRejectionsHaveEachReason(t *testing.T) {
	var w Writer
	for i := range 3 * maxRejections {
		w.recordRejection(fmt.Sprintf("rejected: %d untranslated (for example a)", i))
	}
	const limit = "rejected: 1 untranslated (for example a), 2 limit (for example b)"
	w.recordRejection(limit)
	w.recordRejection(limit)
	if got := w.Rejections(); len(got) != maxRejections+1 || got[maxRejections] != limit {
		t.Errorf("%q", got)
	}
}
