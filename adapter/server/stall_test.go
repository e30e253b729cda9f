package server

import (
	"context"
	"io"
	"net/http"
	"testing"
	"time"

	"herringbone/internal/stall"
)

func TestCancellationEndsABlockedWrite(t *testing.T) {
	var ended context.CancelFunc
	inTime(t, func(w http.ResponseWriter, r *http.Request) {
		defer ended()
		ctx, cancel := context.WithTimeout(r.Context(), time.Second)
		defer cancel()
		defer stall.AbortWrites(ctx, w)()
		if _, err := w.Write(make([]byte, 16<<20)); err == nil {
			t.Error("the write succeeded")
		}
	}, func(t *testing.T, c *http.Client) {
		var handler context.Context
		handler, ended = context.WithCancel(t.Context())
		resp, err := c.Get("http://127.0.0.1/")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		select {
		case <-handler.Done():
		case <-time.After(answerTime / 2):
			t.Error("the handler is still blocked")
		}
	})
}

func TestErrorIsSentLongAfterCancellation(t *testing.T) {
	inTime(t, func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithCancel(r.Context())
		defer stall.AbortWrites(ctx, w)()
		cancel()
		time.Sleep(time.Minute)
		_, _ = io.WriteString(w, "cancelled")
	}, func(t *testing.T, c *http.Client) {
		resp, err := c.Get("http://127.0.0.1/")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if body, err := io.ReadAll(resp.Body); string(body) != "cancelled" {
			t.Errorf("body %q, error %v", body, err)
		}
	})
}

func TestStalledQueryResponseEndsEarlierThanOthers(t *testing.T) {
	var blocked chan time.Duration
	inTime(t, func(w http.ResponseWriter, _ *http.Request) {
		stall.Limit(w)
		began := time.Now()
		_, _ = w.Write(make([]byte, 16<<20))
		blocked <- time.Since(began)
	}, func(t *testing.T, c *http.Client) {
		blocked = make(chan time.Duration)
		resp, err := c.Get("http://127.0.0.1/")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if d := <-blocked; d != stall.Timeout { // In simulated time.
			t.Errorf("the handler was blocked for %v", d)
		}
	})
}

func TestAbortEndsABlockedWriteAtOnce(t *testing.T) {
	var blocked chan time.Duration
	inTime(t, func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeoutCause(r.Context(), time.Second, stall.ErrAborted)
		defer cancel()
		defer stall.AbortWrites(ctx, w)()
		began := time.Now()
		_, _ = w.Write(make([]byte, 16<<20))
		blocked <- time.Since(began)
	}, func(t *testing.T, c *http.Client) {
		blocked = make(chan time.Duration)
		resp, err := c.Get("http://127.0.0.1/")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if d := <-blocked; d != time.Second { // In simulated time.
			t.Errorf("the handler was blocked for %v", d)
		}
	})
}
