package compactor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/internal/fsys/fsystest"
	"herringbone/internal/seed"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/cache"
	"herringbone/storage/bucket/objectstore"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// storeFault does one request to an object store wrong. do makes the request.
type storeFault func(ctx context.Context, s *faultyStore, do func() error, answer []byte) error

var errStore = errors.New("status 500, 503, or a connection that was reset")

// storeFaults are the ways in which requests fail, as a client sees them.
var storeFaults = map[string]storeFault{
	"fails": func(context.Context, *faultyStore, func() error, []byte) error { return errStore },
	"is refused": func(context.Context, *faultyStore, func() error, []byte) error {
		return fmt.Errorf("status 403: %w", objectstore.ErrDenied)
	},
	"is not answered": func(ctx context.Context, _ *faultyStore, _ func() error, _ []byte) error {
		<-ctx.Done()
		return ctx.Err()
	},
	"succeeds and its answer is lost": func(_ context.Context, _ *faultyStore, do func() error, _ []byte) error {
		return errors.Join(errStore, do())
	},
	"is answered in part": func(_ context.Context, _ *faultyStore, do func() error, answer []byte) error {
		err := do()
		clear(answer[len(answer)/2:])
		return errors.Join(errStore, err)
	},
	"is answered with other bytes": func(_ context.Context, s *faultyStore, do func() error, answer []byte) error {
		err := do()
		s.mu.Lock()
		defer s.mu.Unlock()
		for range min(len(answer), 1+len(answer)/1000) {
			answer[s.rng.IntN(len(answer))] ^= byte(1 + s.rng.IntN(255))
		}
		return err
	},
	"succeeds and the node dies": func(_ context.Context, s *faultyStore, do func() error, _ []byte) error {
		err := do()
		s.die()
		return errors.Join(errStore, err)
	},
}

// faultyStore is an object store in memory that does some requests wrong.
type faultyStore struct {
	mu       sync.Mutex // Held where the store does something, and never while a request waits.
	rng      *rand.Rand
	objects  map[string]stored
	requests int
	from, to int // Requests that are done wrong, from 1 on.
	fault    storeFault
	die      func()
	now      func() time.Time
}

type stored struct {
	content []byte
	writer  string
	at      time.Time
}

func (s *faultyStore) do(ctx context.Context, answer []byte, f func() error) error {
	locked := func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		return f()
	}
	s.mu.Lock()
	s.requests++
	wrong := s.requests >= s.from && s.requests < s.to
	s.mu.Unlock()
	if !wrong {
		return locked()
	}
	return s.fault(ctx, s, locked, answer)
}

func (s *faultyStore) Put(ctx context.Context, name string, b objectstore.Body) error {
	return s.do(ctx, nil, func() error {
		if _, ok := s.objects[name]; ok {
			return bucket.ErrExists
		}
		content := make([]byte, b.Size)
		if _, err := b.Reader().ReadAt(content, 0); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		s.objects[name] = stored{content, b.Writer, s.now()}
		return nil
	})
}

// Copy implements objectstore.Client. Compaction does not copy.
func (s *faultyStore) Copy(context.Context, objectstore.Client, string, [32]byte) error {
	return errors.ErrUnsupported
}

func (s *faultyStore) Get(ctx context.Context, name string, p []byte, off int64) (size int64, err error) {
	err = s.do(ctx, p, func() error {
		o, ok := s.objects[name]
		if !ok {
			return bucket.ErrNotFound
		}
		size = int64(len(o.content))
		copy(p, o.content[off:])
		return nil
	})
	return size, err
}

func (s *faultyStore) Stat(ctx context.Context, name string) (info bucket.Info, writer string, err error) {
	err = s.do(ctx, nil, func() error {
		o, ok := s.objects[name]
		if !ok {
			return bucket.ErrNotFound
		}
		info, writer = bucket.Info{Name: name, Size: int64(len(o.content)), Modified: o.at}, o.writer
		return nil
	})
	return info, writer, err
}

func (s *faultyStore) Delete(ctx context.Context, name string) error {
	return s.do(ctx, nil, func() error { delete(s.objects, name); return nil })
}

func (s *faultyStore) List(ctx context.Context, prefix, _ string) (objects []bucket.Info, next string, err error) {
	err = s.do(ctx, nil, func() error {
		for name, o := range s.objects {
			if strings.HasPrefix(name, prefix) {
				objects = append(objects, bucket.Info{Name: name, Size: int64(len(o.content)), Modified: o.at})
			}
		}
		slices.SortFunc(objects, func(a, b bucket.Info) int { return strings.Compare(a.Name, b.Name) })
		return nil
	})
	return objects, "", err
}

// An object store fails at any request of compaction, scrub and collection, for one request
// or for many: no row is lost or doubled, no sound file is set aside, and when the store
// works again all is done and no object is left over.
func TestEveryFaultOfTheStoreIsSurvived(t *testing.T) {
	for name, fault := range storeFaults {
		t.Run("a request "+name, func(t *testing.T) {
			rng := seed.Rand(t)
			n := 1
			for surviveStore(t, rng, fault, n, 1+rng.IntN(3)*rng.IntN(20)) {
				n += 1 + rng.IntN(3)
			}
			t.Logf("%d requests", n)
		})
	}
}

// surviveStore reports whether there was an n-th request to fail at.
func surviveStore(t *testing.T, rng *rand.Rand, fault storeFault, n, length int) (more bool) {
	now := time.Now()
	store := &faultyStore{rng: rng, objects: map[string]stored{}, fault: fault, now: func() time.Time { return now }}
	r := compacttest.NewAt(t, fsystest.NewCrash(), "/unused", store.now)
	r.Bucket = store.open(t)
	for i := range int64(4) {
		samples := &series.Samples{Times: []int64{compacttest.Day*series.DayMillis + i}, Values: []float64{float64(i)}}
		r.Add(plan.Unit{Day: compacttest.Day, Days: 1}, 0, []compacttest.Series{{Labels: labels.FromStrings("__name__", "m"), Samples: samples}})
	}
	want := r.Visible()
	ctx, die := context.WithCancel(t.Context())
	defer die()
	store.from, store.to, store.die = store.requests+n, store.requests+n+length, die
	_ = workAll(ctx, t, r, store) // What it cannot do is done later.
	more = store.requests >= store.from
	store.to = 0
	for range 3 { // What a dead upload left is found first and deleted later.
		now = now.Add(72 * time.Hour)
		if err := workAll(t.Context(), t, r, store); err != nil {
			t.Errorf("request %d and %d more: after them: %v", n, length-1, err)
		}
	}
	r.Bucket = store.open(t)
	if diff := cmp.Diff(want, r.Visible()); diff != "" {
		t.Errorf("request %d and %d more: wrong rows are visible: %s", n, length-1, diff)
	}
	if list, err := r.Catalog.Quarantined(t.Context()); err != nil || len(list) > 0 {
		t.Errorf("request %d and %d more: %v are set aside, %v", n, length-1, list, err)
	}
	if live, objects := len(r.Live(manifest.Samples)), r.Objects(); live != 1 || objects != 1 {
		t.Errorf("request %d and %d more: %d files are live and %d objects are there", n, length-1, live, objects)
	}
	return more && !t.Failed()
}

// open is what a process does that starts: it has no copies, so each read is a request.
func (s *faultyStore) open(t *testing.T) *cache.Bucket {
	t.Helper()
	o := objectstore.Default()
	o.Patience = 60 * time.Millisecond
	remote, err := objectstore.New(s, o, nil)
	if err != nil {
		t.Fatal(err)
	}
	b, err := cache.Open(remote, catalogtest.Dir(t), 1<<30, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.Close() })
	return b
}

// workAll is a process that does all there is to do.
func workAll(ctx context.Context, t *testing.T, r *compacttest.Rig, s *faultyStore) error {
	b := s.open(t)
	o := DefaultOptions()
	o.Catalog, o.Bucket, o.Stored, o.Node, o.Log = r.Catalog, b, b.Direct(), "n", slog.New(slog.DiscardHandler)
	o.Collect.MaxShare = 1
	o.Now = func() time.Time { return time.UnixMilli((compacttest.Day + 40) * series.DayMillis) }
	c, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	work := c.RunOnce(ctx, OnceOptions{Compact: true, Scrub: true})
	rest := c.RunOnce(ctx, OnceOptions{Now: s.now(), Collect: true, Orphans: true})
	return errors.Join(work, rest, b.Close())
}
