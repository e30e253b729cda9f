package objectstore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/internal/work"
)

// slowUplink sends 64 KiB of an upload after each pause, as if it shared the link with many others.
type slowUplink struct {
	*scripted
	hangsAtEnd bool
	pause      time.Duration
}

func (l slowUplink) Put(ctx context.Context, _ string, b Body) error {
	for r := b.Reader(); ; {
		if _, err := io.CopyN(io.Discard, r, 64<<10); err != nil {
			break
		}
		if err := work.Sleep(ctx, l.pause); err != nil {
			return err
		}
	}
	if l.hangsAtEnd {
		<-ctx.Done()
	}
	return ctx.Err()
}

func (l slowUplink) PutPart(ctx context.Context, name, _ string, _ int, b Body) (string, error) {
	return "", l.Put(ctx, name, b)
}

func TestAnUploadTimesOutOnlyWithoutProgress(t *testing.T) {
	for hangs, want := range map[bool]error{false: nil, true: ErrUnavailable} {
		for _, size := range []int64{4 << 20, 11 << 20} {
			synctest.Test(t, func(t *testing.T) {
				s := newStore(t, slowUplink{newScripted(), hangs, time.Second})
				if err := s.Put(t.Context(), "a", bytes.NewReader(make([]byte, size)), size); !errors.Is(err, want) {
					t.Errorf("%d bytes: got %v, want %v", size, err, want)
				}
			})
		}
	}
}

func TestAnUploadThatTricklesEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 4 << 20
		s := newStore(t, slowUplink{scripted: newScripted(), pause: 20 * time.Second})
		if err := s.Put(t.Context(), "a", bytes.NewReader(make([]byte, size)), size); !errors.Is(err, ErrUnavailable) {
			t.Errorf("got %v, want %v", err, ErrUnavailable)
		}
	})
}
