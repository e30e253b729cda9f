package fsystest

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

// Equal fails the test if got is not want.
func Equal[T any](t testing.TB, want, got T) {
	t.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("wrong result (-want +got):\n%s", diff)
	}
}
