package series

import (
	"errors"
	"io"
	"testing"
)

func TestErrorfKeepsClassOutOfMessage(t *testing.T) {
	err := Errorf(ErrInvalid, "read line %d: %w", 3, io.EOF)
	if got, want := err.Error(), "read line 3: EOF"; got != want {
		t.Errorf("message is %q, want %q", got, want)
	}
	if !errors.Is(err, ErrInvalid) || !errors.Is(err, io.EOF) || errors.Is(err, ErrCorrupt) {
		t.Errorf("%v must match its class and its cause, and nothing else", err)
	}
}
