package workload

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestLongMessageIsDelayedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		message, start := strings.Repeat("0123456789", copyBufferSize), time.Now()
		var got bytes.Buffer
		copyDelayed(&got, strings.NewReader(message), time.Millisecond)
		if got.String() != message || time.Since(start) != time.Millisecond {
			t.Errorf("got %d of %d bytes after a simulated %v", got.Len(), len(message), time.Since(start))
		}
	})
}
