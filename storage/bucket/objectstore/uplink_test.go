package objectstore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strconv"
	"sync"
	"sync/atomic"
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

// bufferedUplink accepts each body at once, and then sends one after the other at 64 KiB per second.
type bufferedUplink struct {
	*scripted
	link chan struct{}
}

func (l bufferedUplink) Put(ctx context.Context, _ string, b Body) error {
	select {
	case l.link <- struct{}{}:
		defer func() { <-l.link }()
		return work.Sleep(ctx, time.Duration(b.Size)*time.Second/(64<<10))
	case <-ctx.Done():
		return ctx.Err()
	}
}

func TestUploadsThatSucceedInTurnSucceedTogether(t *testing.T) {
	for _, size := range []int64{100 << 10, 600 << 10} {
		synctest.Test(t, func(t *testing.T) {
			s := newStore(t, bufferedUplink{newScripted(), make(chan struct{}, 1)})
			began := time.Now()
			var uploads sync.WaitGroup
			const files = 16
			for i := range files {
				uploads.Go(func() {
					if err := s.Put(t.Context(), strconv.Itoa(i), bytes.NewReader(make([]byte, size)), size); err != nil {
						t.Errorf("%d bytes, after %v: %v", size, time.Since(began), err)
					}
				})
			}
			uploads.Wait()
		})
	}
}

// deadConnection hangs in the first attempt to upload "dead". Other uploads take a little longer than that has for a response.
type deadConnection struct {
	*scripted
	hasHung *atomic.Bool
}

func (d deadConnection) Put(ctx context.Context, name string, _ Body) error {
	switch {
	case name != "dead":
		return work.Sleep(ctx, answer+2*time.Second)
	case !d.hasHung.Swap(true):
		<-ctx.Done()
	}
	return ctx.Err()
}

func TestAHungUploadBesideOthersIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 200 << 10
		s := newStore(t, deadConnection{newScripted(), new(atomic.Bool)})
		var uploads sync.WaitGroup
		for _, name := range []string{"dead", "a", "b", "c", "d"} {
			uploads.Go(func() {
				if err := s.Put(t.Context(), name, bytes.NewReader(make([]byte, size)), size); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			})
		}
		uploads.Wait()
	})
}
