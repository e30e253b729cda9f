package objectstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/internal/seed"
	"herringbone/storage/bucket"
	"herringbone/storage/series"
)

// scripted is an object store in memory whose next requests fail as the script says.
type scripted struct {
	mu       sync.Mutex
	objects  map[string]string
	writers  map[string]string
	uploads  map[string][]string
	script   func(kind string) fault
	requests int
}

type fault int

const (
	none   fault = iota
	before       // Nothing happens, and there is an error.
	after        // It happens, and the answer is lost.
	denied
	throttled
	slow // It happens after some minutes.
	hangs
)

var errServer = errors.New("status 500")

func newScripted() *scripted {
	return &scripted{objects: map[string]string{}, writers: map[string]string{}, uploads: map[string][]string{}, script: func(string) fault { return none }}
}

func (s *scripted) do(ctx context.Context, kind string, f func() error) error {
	s.mu.Lock()
	s.requests++
	next := s.script(kind)
	s.mu.Unlock()
	switch next {
	case before:
		return errServer
	case denied:
		return ErrDenied
	case throttled:
		return ErrThrottled
	case hangs:
		<-ctx.Done()
		return ctx.Err()
	case slow:
		select {
		case <-time.After(4 * time.Minute):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := f(); err != nil || next != after {
		return err
	}
	return errServer
}

func (s *scripted) add(name, content, writer string) error {
	if _, ok := s.objects[name]; ok {
		return bucket.ErrExists
	}
	s.objects[name], s.writers[name] = content, writer
	return nil
}

func text(b Body) string {
	p := make([]byte, b.Size)
	if _, err := b.Reader().ReadAt(p, 0); err != nil && b.Size > 0 {
		panic(err)
	}
	return string(p)
}

func (s *scripted) Put(ctx context.Context, name string, b Body) error {
	return s.do(ctx, "put", func() error { return s.add(name, text(b), b.Writer) })
}

func (s *scripted) Copy(context.Context, Client, string, [32]byte) error {
	return errors.ErrUnsupported
}

func (s *scripted) Get(ctx context.Context, name string, p []byte, off int64) (size int64, err error) {
	err = s.do(ctx, "get", func() error {
		o, ok := s.objects[name]
		if !ok {
			return bucket.ErrNotFound
		}
		size = int64(len(o))
		copy(p, o[off:])
		return nil
	})
	return size, err
}

func (s *scripted) Stat(ctx context.Context, name string) (i bucket.Info, writer string, err error) {
	err = s.do(ctx, "head", func() error {
		o, ok := s.objects[name]
		if !ok {
			return bucket.ErrNotFound
		}
		i, writer = bucket.Info{Name: name, Size: int64(len(o))}, s.writers[name]
		return nil
	})
	return i, writer, err
}

func (s *scripted) Delete(ctx context.Context, name string) error {
	return s.do(ctx, "delete", func() error { delete(s.objects, name); return nil })
}

func (s *scripted) List(context.Context, string, string) ([]bucket.Info, string, error) {
	return nil, "", nil
}

func (s *scripted) Begin(ctx context.Context, name, writer string) (upload string, err error) {
	err = s.do(ctx, "begin", func() error {
		upload = fmt.Sprint(name, " ", len(s.uploads))
		s.uploads[upload] = []string{writer}
		return nil
	})
	return upload, err
}

func (s *scripted) PutPart(ctx context.Context, _, upload string, n int, b Body) (string, error) {
	return fmt.Sprint(n), s.do(ctx, "part", func() error {
		parts := s.uploads[upload]
		for len(parts) <= n {
			parts = append(parts, "")
		}
		parts[n] = text(b)
		s.uploads[upload] = parts
		return nil
	})
}

func (s *scripted) Complete(ctx context.Context, name, upload string, _ []string) error {
	return s.do(ctx, "complete", func() error {
		parts, ok := s.uploads[upload]
		if !ok {
			return bucket.ErrExists // As the client of S3 answers.
		}
		if err := s.add(name, strings.Join(parts[1:], ""), parts[0]); err != nil {
			return err
		}
		delete(s.uploads, upload)
		return nil
	})
}

func (s *scripted) Cancel(ctx context.Context, _, upload string) error {
	return s.do(ctx, "cancel", func() error { delete(s.uploads, upload); return nil })
}

func newStore(t *testing.T, c Client) *Store {
	t.Helper()
	o := Default()
	o.PartBytes = 5 << 20
	s, err := New(c, o, nil)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// TestLostAnswers: whatever is lost in whatever order, an upload that says it succeeded
// did, with the right bytes, and one that says that the name is taken is right.
func TestLostAnswers(t *testing.T) {
	rng := seed.Rand(t)
	synctest.Test(t, func(t *testing.T) {
		c := newScripted()
		c.script = func(string) fault { return []fault{none, none, none, before, after, after}[rng.IntN(6)] }
		s := newStore(t, c)
		for i := range 300 {
			name := fmt.Sprint(i)
			content := strings.Repeat(name, 1+i%5)
			if i%60 == 0 {
				content = strings.Repeat("0123456789abcdef", 700_000) // In parts.
			}
			err := s.Put(t.Context(), name, strings.NewReader(content), int64(len(content)))
			if err == nil && c.objects[name] != content {
				t.Fatalf("object %d: other bytes than were put", i)
			}
			if err != nil && !errors.Is(err, ErrUnavailable) {
				t.Fatalf("object %d: %v", i, err)
			}
			if err == nil {
				err = s.Put(t.Context(), name, strings.NewReader("another"), 7)
				if !errors.Is(err, bucket.ErrExists) && !errors.Is(err, ErrUnavailable) || c.objects[name] != content {
					t.Fatalf("second object %d: %v", i, err)
				}
			}
		}
	})
}

// TestStoreThatIsDown: callers get an error soon, few requests are made meanwhile, and
// the first answer lets all go on.
func TestStoreThatIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newScripted()
		c.objects["x"] = "content"
		c.script = func(string) fault { return before }
		s := newStore(t, c)
		p := make([]byte, 7)
		begin := time.Now()
		for range 1000 {
			_, err := s.Get(t.Context(), "x", p, 0)
			if !errors.Is(err, ErrUnavailable) || !errors.Is(err, series.ErrOverload) || !errors.Is(err, errServer) {
				t.Fatal(err)
			}
			time.Sleep(100 * time.Millisecond)
		}
		if took := time.Since(begin); took > 2*time.Minute+Default().Patience || c.requests > 40 {
			t.Errorf("1000 calls took %v and %d requests", took, c.requests)
		}
		c.script = func(string) fault { return none }
		time.Sleep(longestPause)
		if _, err := s.Get(t.Context(), "x", p, 0); err != nil || !bytes.Equal(p, []byte("content")) {
			t.Errorf("%q, %v", p, err)
		}
	})
}

func TestReadsContinueWhileWritesFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newScripted()
		c.objects["x"] = "content"
		s := newStore(t, c)
		c.script = func(string) fault { return before }
		if err := s.Put(t.Context(), "y", strings.NewReader("y"), 1); !errors.Is(err, ErrUnavailable) || !s.breaker.rejects(true) || s.breaker.isOpen() {
			t.Fatalf("the failed upload did not fail fast: %v", err)
		}
		c.script = func(string) fault { return none }
		if _, err := s.Get(t.Context(), "x", make([]byte, 7), 0); err != nil {
			t.Error(err)
		}
	})
}

// TestThrottling: a store that refuses a third of the requests makes calls slower, and none
// fails. While it refuses all, few requests are made.
func TestThrottling(t *testing.T) {
	rng := seed.Rand(t)
	synctest.Test(t, func(t *testing.T) {
		c := newScripted()
		c.objects["x"] = "content"
		c.script = func(string) fault { return []fault{none, none, throttled}[rng.IntN(3)] }
		s := newStore(t, c)
		var callers sync.WaitGroup
		for range 2 * Default().Requests {
			callers.Go(func() {
				for range 20 {
					if _, err := s.Get(t.Context(), "x", make([]byte, 7), 0); err != nil {
						t.Error(err)
					}
				}
			})
		}
		callers.Wait()

		c.script = func(string) fault { return throttled }
		before := s.Requests()
		for range 50 * Default().Requests {
			callers.Go(func() {
				if _, err := s.Get(t.Context(), "x", make([]byte, 7), 0); !errors.Is(err, ErrUnavailable) {
					t.Error(err)
				}
			})
		}
		callers.Wait()
		// In its time, each could make some 15.
		if n := s.Requests() - before; n > 50*6*int64(Default().Requests) {
			t.Errorf("%d requests to a store that wants none", n)
		}
	})
}

// TestStoreThatHangs: a caller's patience is bounded, and who gives up earlier says
// nothing about the store.
func TestStoreThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newScripted()
		c.script = func(string) fault { return hangs }
		s := newStore(t, c)
		for range 2 * tolerated {
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(time.Millisecond, cancel)
			if err := s.Delete(ctx, "x"); !errors.Is(err, context.Canceled) {
				t.Fatal(err)
			}
		}
		if s.breaker.isOpen() {
			t.Error("callers that gave up opened the breaker")
		}
		begin := time.Now()
		if err := s.Delete(t.Context(), "x"); !errors.Is(err, ErrUnavailable) || time.Since(begin) > Default().Patience+longestWait {
			t.Errorf("after %v: %v", time.Since(begin), err)
		}
	})
}

// TestRefusals: what the store refuses is not asked again.
func TestRefusals(t *testing.T) {
	c := newScripted()
	c.script = func(string) fault { return denied }
	s := newStore(t, c)
	if err := s.Delete(t.Context(), "x"); !errors.Is(err, ErrDenied) || c.requests != 1 {
		t.Errorf("%d requests, %v", c.requests, err)
	}
}

// TestSlowCompletion: a store may take minutes to make a large object of its parts.
func TestSlowCompletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newScripted()
		c.script = func(kind string) fault {
			if kind == "complete" {
				return slow
			}
			return none
		}
		content := strings.Repeat("0123456789abcdef", 700_000)
		if err := newStore(t, c).Put(t.Context(), "x", strings.NewReader(content), int64(len(content))); err != nil || c.objects["x"] != content {
			t.Errorf("%d bytes are there, %v", len(c.objects["x"]), err)
		}
	})
}

// A store that refuses the credentials is asked again with those that have changed meanwhile.
func TestRenewedCredentials(t *testing.T) {
	old, renewed := newScripted(), newScripted()
	old.script = func(string) fault { return denied }
	o, asked := Default(), 0
	o.Renew = func() (Client, error) {
		if asked++; asked == 2 {
			return renewed, nil
		}
		return nil, nil
	}
	s, err := New(old, o, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Delete(t.Context(), "a"); !errors.Is(err, ErrDenied) || old.requests != 1 {
		t.Errorf("nothing has changed: %v after %d requests", err, old.requests)
	}
	for range 2 {
		if err := s.Delete(t.Context(), "a"); err != nil {
			t.Error(err)
		}
	}
	if old.requests != 2 || renewed.requests != 2 {
		t.Errorf("%d requests with the old credentials, %d with the new ones", old.requests, renewed.requests)
	}
}
