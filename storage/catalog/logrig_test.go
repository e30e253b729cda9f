package catalog

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"herringbone/storage/bucket"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/journal"
	"herringbone/storage/catalog/logstore"
)

var errInjected = errors.New("injected failure")

// memoryBucket is an object store with faults.
type memoryBucket struct {
	down       atomic.Bool
	full       atomic.Bool  // It rejects uploads.
	lag        atomic.Int64 // Listings lack this many of the newest log entries.
	requests   atomic.Int64
	overwrites bool // It ignores conditional writes.
	latency    time.Duration
	modified   time.Time // Of every object.
	// onPut, if set, replaces the next upload whose name has the prefix.
	onPut atomic.Pointer[putHook]

	mu      sync.Mutex
	objects map[string][]byte
}

type putHook struct {
	prefix string
	run    func(put func() error) error
}

func (b *memoryBucket) request(do func() error) error {
	b.requests.Add(1)
	if time.Sleep(b.latency); b.down.Load() {
		return errInjected
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return do()
}

type memoryWriter struct {
	bytes.Buffer
	b    *memoryBucket
	name string
}

func (*memoryBucket) Remote() bucket.Remote { return nil }

func (b *memoryBucket) Create(_ context.Context, name string) (bucket.Writer, error) {
	return &memoryWriter{b: b, name: name}, bucket.CheckName(name)
}

func (w *memoryWriter) Abort() error { return nil }

func (w *memoryWriter) Commit() error {
	put := func() error {
		return w.b.request(func() error {
			if w.b.full.Load() {
				return errInjected
			}
			if w.b.objects[w.name] != nil && !w.b.overwrites {
				return bucket.ErrExists
			}
			w.b.objects[w.name] = w.Bytes()
			return nil
		})
	}
	if h := w.b.onPut.Load(); h != nil && strings.HasPrefix(w.name, h.prefix) && w.b.onPut.CompareAndSwap(h, nil) {
		return h.run(put)
	}
	return put()
}

type memoryObject struct {
	*bytes.Reader
	b *memoryBucket
}

// ReadAt is a second request.
func (o memoryObject) ReadAt(p []byte, off int64) (int, error) {
	o.b.requests.Add(1)
	time.Sleep(o.b.latency)
	return o.Reader.ReadAt(p, off)
}

func (memoryObject) Close() error { return nil }

func (b *memoryBucket) Open(_ context.Context, name string) (o bucket.Object, err error) {
	err = b.request(func() error {
		if b.objects[name] == nil {
			return bucket.ErrNotFound
		}
		o = memoryObject{bytes.NewReader(b.objects[name]), b}
		return nil
	})
	return o, err
}

func (b *memoryBucket) Delete(_ context.Context, name string) error {
	return b.request(func() error { delete(b.objects, name); return nil })
}

// List reports every object as old unless b.modified is set, so the log is trimmed as early as possible.
func (b *memoryBucket) List(_ context.Context, prefix string, fn func(bucket.Info) error) error {
	var names []string
	err := b.request(func() error { names = slices.Sorted(maps.Keys(b.objects)); return nil })
	entries := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return !strings.HasPrefix(name, logstore.EntryPrefix) || strings.Contains(name, ".")
	})
	hidden := entries[max(0, len(entries)-int(b.lag.Load())):]
	for _, name := range names {
		if err == nil && strings.HasPrefix(name, prefix) && !slices.Contains(hidden, name) {
			err = fn(bucket.Info{Name: name, Modified: b.modified})
		}
	}
	return err
}

// logRig is a store with a log.
type logRig struct {
	t        testing.TB
	bucket   *memoryBucket
	database string // A path or a PostgreSQL URL.
	clock    atomic.Int64
	seen     Position // What the data directories have recorded.
}

func sqlitePath(t testing.TB) string { return catalogtest.Path(t) }

func newLogRig(t testing.TB, database string) (*logRig, *Catalog) {
	r := &logRig{t: t, bucket: &memoryBucket{objects: map[string][]byte{}}, database: database}
	r.clock.Store(1e12)
	c := r.node()
	r.must(c.RaiseFormat(t.Context(), journal.LogFormat))
	r.seen = r.position(c)
	return r, c
}

func (r *logRig) must(err error) {
	if r.t.Helper(); err != nil {
		r.t.Fatal(err)
	}
}

func (r *logRig) position(c *Catalog) Position {
	p, err := c.Position(r.t.Context())
	r.must(err)
	return p
}

func (r *logRig) options() Options {
	o := DefaultOptions()
	o.Shared, o.Now = true, func() time.Time { return time.UnixMilli(r.clock.Load()) }
	o.Log = &LogOptions{Bucket: r.bucket, Place: "the bucket", Address: "home", MayMove: true, Seen: r.seen, Interval: time.Nanosecond}
	return o
}

func (r *logRig) open(database string, o Options) (*Catalog, error) {
	open := OpenSQLite
	if strings.HasPrefix(database, "postgres:") {
		open = OpenPostgres
	}
	c, err := open(r.t.Context(), database, o, nil)
	if err == nil {
		r.t.Cleanup(func() { _ = c.Close() })
	}
	return c, err
}

func (r *logRig) node() *Catalog {
	r.t.Helper()
	c, err := r.open(r.database, r.options())
	r.must(err)
	return c
}

// plain opens a database without the bucket.
func (r *logRig) plain(database string) *Catalog {
	o := r.options()
	o.Log = nil
	c, err := r.open(database, o)
	r.must(err)
	r.must(c.RaiseFormat(r.t.Context(), journal.LogFormat))
	return c
}

// checkpoint lets enough time pass for the next checkpoint.
func (r *logRig) checkpoint(c *Catalog) error {
	r.clock.Add(journal.CheckpointInterval.Milliseconds())
	return c.MaintainLog(r.t.Context())
}

func dumpedTables() []string {
	names := append([]string{"leases"}, stateTables...)
	for _, table := range copiedTables {
		names = append(names, table.Name)
	}
	return names
}

// image returns all rows of a database.
func (r *logRig) image(c *Catalog) (image []db.TableChanges) {
	r.must(c.journal.ForTests().Database().Read(r.t.Context(), func(t *transaction) error {
		image = nil
		for _, name := range dumpedTables() {
			columns, rows, err := read(r.t.Context(), t, nil, `SELECT * FROM `+name)
			if err != nil {
				return err
			}
			image = append(image, db.RowsOf(name, columns, rows))
		}
		return nil
	}))
	return image
}

// revert replaces the contents of a database, without telling its users.
func (r *logRig) revert(c *Catalog, image []db.TableChanges) {
	r.must(c.journal.ForTests().Database().Write(r.t.Context(), db.Direct, func(t *transaction) error {
		for _, table := range image {
			_, err := t.Exec(r.t.Context(), `DELETE FROM `+table.Table)
			if err = errors.Join(err, journal.WriteRows(r.t.Context(), t, table)); err != nil {
				return err
			}
		}
		return nil
	}))
}

// durable returns the rows that a recovery must reproduce.
func (r *logRig) durable(c *Catalog) (rows []string) {
	for _, table := range r.image(c) {
		for _, row := range table.Rows {
			name, _ := row[0].(string)
			switch {
			case db.TableNamed(table.Table).Durability == db.NotLogged, table.Table == "bucket" && (name == "catalog" || strings.HasPrefix(name, journal.LogPrefix)):
				continue
			case table.Table == "leases": // Without the fence and the time.
				row = db.Row{row[0], row[1], row[4]}
			case db.TableNamed(table.Table).Durability == db.DatabaseFirst && slices.Contains(stateTables, table.Table): // Without the version.
				row = row[2:4]
			}
			rows = append(rows, fmt.Sprintf("%s %#v", table.Table, row))
		}
	}
	slices.Sort(rows)
	return rows
}

// upload stores the files that an edit adds.
func (r *logRig) upload(e Edit) Edit {
	for _, f := range e.Add {
		r.must(logstore.New(r.bucket).Touch(r.t.Context(), f.Name))
	}
	return e
}

// restoreBucket replaces the contents of the bucket, which takes some time.
func (r *logRig) restoreBucket(objects map[string][]byte) {
	r.bucket.objects = maps.Clone(objects)
	r.clock.Add(journal.SightingAge.Milliseconds())
}

// wantObjects checks that a bucket has not changed, apart from challenges.
func (r *logRig) wantObjects(b *memoryBucket, want map[string][]byte) {
	r.t.Helper()
	names := func(objects map[string][]byte) []string {
		return slices.DeleteFunc(slices.Sorted(maps.Keys(objects)), func(name string) bool { return strings.HasSuffix(name, ".challenge") })
	}
	if got, want := names(b.objects), names(want); !slices.Equal(got, want) {
		r.t.Fatalf("the bucket has %v, want %v", got, want)
	}
}

func setAccess(ctx context.Context, c *Catalog, name, value string) error {
	return c.UpdateAccess(ctx, name, func(string) (string, error) { return value, nil })
}

func randomID() string { return strings.ToLower(rand.Text()[:16]) }
