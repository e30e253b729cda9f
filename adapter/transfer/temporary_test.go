package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/url"
	"syscall"
	"testing"

	"herringbone/storage/series"
)

func TestTemporary(t *testing.T) {
	for name, tt := range map[string]struct {
		err  error
		want bool
	}{
		"interrupted":        {context.Canceled, true},
		"connection refused": {&url.Error{Err: &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}}, true},
		"connection closed":  {&url.Error{Err: io.EOF}, true},
		"object store down":  {series.Errorf(series.ErrOverload, "unavailable"), true},
		"503":                {&responseError{status: 503}, true},
		"429":                {&responseError{status: 429}, true},
		"401":                {&responseError{status: 401}, false},
		"permission denied":  {&fs.PathError{Op: "mkdir", Err: syscall.EACCES}, false},
		"truncated file":     {io.EOF, false},
		"corrupt block":      {errors.New("invalid checksum"), false},
	} {
		if got := Temporary(fmt.Errorf("block: %w", tt.err)); got != tt.want {
			t.Errorf("%s: Temporary = %v, want %v", name, got, tt.want)
		}
	}
}
