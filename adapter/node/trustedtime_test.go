package node

import (
	"testing"

	"herringbone/compactor/retention"
)

// A node that starts with its clock ahead must not tell writers that their tokens have expired.
func TestNoTimeIsTrustedDuringTheStart(t *testing.T) {
	n := &node{}
	if got := n.trustedTime(); !got.IsZero() {
		t.Errorf("before the store is open: %v", got)
	}
	n.openAdmission.Store(new(retention.Admission))
	if got := n.trustedTime(); !got.IsZero() {
		t.Errorf("before the recorded time is read: %v", got)
	}
}
