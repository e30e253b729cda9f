package rebuild_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor"
	"herringbone/internal/fsys"
	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/rebuild"
	"herringbone/storage/series"
	"herringbone/storage/storagetest"
)

// TestSalvageModel runs random histories on a real store, restores its bucket in several ways, and salvages each one.
// The result must have the samples and exemplars of a plain map.
func TestSalvageModel(t *testing.T) {
	var shrinkOnce sync.Once // Shrinking takes many runs.
	check := func(t *testing.T, steps []step) {
		t.Parallel()
		h := runHistory(t, steps)
		for _, r := range restores {
			err := h.salvage(r)
			if err != nil {
				t.Errorf("%s: %v", r.name, err)
				shrinkOnce.Do(func() { shrink(t, steps, r, err) })
			}
		}
	}
	t.Run("corrected samples", func(t *testing.T) { check(t, correctedSamples) })
	for i := range tier.Size(1, 3, 200) {
		t.Run(strconv.Itoa(i), func(t *testing.T) { check(t, randomSteps(seed.Rand(t))) })
	}
}

// correctedSamples is a history that a few random ones would rarely contain. Once garbage collection has dropped the records
// of the flushes, only their catalog versions show that one precedes the delete and the next one follows it.
// The earlier log ends with the delete, so only the compacted files themselves show that they follow it.
var correctedSamples = []step{
	{action: write, metrics: []string{"m"}, zones: []string{"b"}, last: 3, value: 1},
	{action: flush},
	{action: write, metrics: []string{"m"}, zones: []string{"a", "b"}, last: 3, value: 2, exemplars: true},
	{action: remove, metrics: []string{"m"}, zones: []string{"a"}, first: 1, last: 3},
	{action: write, metrics: []string{"m"}, zones: []string{"a"}, first: 1, last: 1, value: 3, exemplars: true},
	{action: flush},
	{action: clean, later: 3 * time.Hour},
	{action: collect},
}

// A restore chooses the objects of a restored bucket.
type restore struct {
	name    string
	objects func(h *history) (log, files objects)
}

var restores = []restore{
	{name: "all files", objects: func(h *history) (log, files objects) { return h.log, h.everWritten }},
	{name: "flushed files", objects: func(h *history) (log, files objects) { return h.log, h.everFlushed }},
	{name: "final files", objects: func(h *history) (log, files objects) { return h.log, h.files }},
	{name: "earlier log", objects: func(h *history) (log, files objects) { return h.earlierLog, h.files }},
}

// shrink logs a shorter history for which the restore fails too.
func shrink(t *testing.T, steps []step, r restore, failure error) {
	for i := len(steps) - 1; i >= 0; i-- {
		shorter := slices.Delete(slices.Clone(steps), i, i+1)
		err := runHistory(t, shorter).salvage(r)
		if err != nil {
			steps, failure = shorter, err
		}
	}
	for _, s := range steps {
		t.Log(s)
	}
	t.Logf("%s, with only these steps: %v", r.name, failure)
}

type action string

const (
	write      action = "write"
	remove     action = "delete"
	flush      action = "flush"
	compact    action = "compact"
	clean      action = "clean tombstones"
	collect    action = "collect garbage"
	checkpoint action = "checkpoint"
	copyLog    action = "copy the log"
)

type step struct {
	action action

	// Of a write or a delete.
	zones, metrics []string
	first, last    int // Slots, both included.
	// Of a write.
	value     float64
	exemplars bool
	// Of a compaction.
	later time.Duration // How far ahead the planner's clock is.
	jobs  int           // 0 is all.
}

func (s step) String() string {
	switch s.action {
	case write:
		return fmt.Sprintf("write %v in %v, slots %d-%d, value %v, exemplars %t", s.metrics, s.zones, s.first, s.last, s.value, s.exemplars)
	case remove:
		return fmt.Sprintf("delete %v in %v, slots %d-%d", s.metrics, s.zones, s.first, s.last)
	case compact, clean:
		return fmt.Sprintf("%s %v later, jobs %d", s.action, s.later, s.jobs)
	}
	return string(s.action)
}

// slotTime returns the time of a sample. There are few, so that most writes are overwrites. Each day has four.
func slotTime(slot int) int64 { return 20_000*series.DayMillis + int64(slot)*series.DayMillis/4 }

func oneOf[T any](r *rand.Rand, list ...T) T { return list[r.IntN(len(list))] }

// someOf returns one of list, or sometimes all.
func someOf(r *rand.Rand, list []string) []string {
	if r.IntN(3) == 0 {
		return list
	}
	return []string{oneOf(r, list...)}
}

func randomSteps(r *rand.Rand) (steps []step) {
	zones := []string{"a", "b", "c"}[:2+r.IntN(2)]
	metrics := []string{"m", "n"}[:1+r.IntN(2)]
	slots := oneOf(r, 3, 4, 6)
	add := func(s step) {
		s.value = float64(len(steps))
		steps = append(steps, s)
	}
	// Short histories matter too, because a later overwrite or delete can hide a wrong order.
	beforeCopy, afterCopy := oneOf(r, 6, 12, 24), oneOf(r, 0, 3, 8)
	for i := range beforeCopy + afterCopy {
		if i == beforeCopy {
			add(step{action: copyLog})
		}
		a, b := r.IntN(slots), r.IntN(slots)
		s := step{
			action: oneOf(r, write, write, write, write, remove, remove, compact, compact, clean, collect, collect, checkpoint),
			zones:  someOf(r, zones), metrics: someOf(r, metrics), first: min(a, b), last: max(a, b), exemplars: r.IntN(3) == 0,
			later: oneOf(r, 0, 3*time.Hour, 3*time.Hour, 48*time.Hour), jobs: oneOf(r, 0, 0, 1),
		}
		if s.action == remove && i >= beforeCopy { // Salvage cannot know a delete that follows its log.
			s.action = write
		}
		add(s)
		if s.action == remove && r.IntN(2) == 0 { // Corrected samples follow.
			s.action = write
			add(s)
		}
		if s.action == write && r.IntN(3) > 0 {
			add(step{action: flush})
		}
	}
	if r.IntN(2) == 0 { // The catalog then has as few records as possible.
		add(step{action: clean, later: 3 * time.Hour})
		add(step{action: collect})
	}
	return steps
}

// A row is a sample or an exemplar. An exemplar does not replace another, so its labels are part of its identity.
type row struct {
	metric, zone string
	time         int64
	exemplar     string // Its labels.
}

type rows map[row]float64

func traceOf(s step) labels.Labels { return labels.FromStrings("trace_id", fmt.Sprint(s.value)) }

// apply is the model.
func (m rows) apply(s step) {
	switch s.action {
	case write:
		for _, metric := range s.metrics {
			for _, zone := range s.zones {
				for slot := s.first; slot <= s.last; slot++ {
					m[row{metric, zone, slotTime(slot), ""}] = s.value
				}
				if s.exemplars {
					m[row{metric, zone, slotTime(s.last), traceOf(s).String()}] = s.value
				}
			}
		}
	case remove:
		maps.DeleteFunc(m, func(r row, _ float64) bool {
			inRange := slotTime(s.first) <= r.time && r.time <= slotTime(s.last)
			return inRange && slices.Contains(s.metrics, r.metric) && slices.Contains(s.zones, r.zone)
		})
	}
}

// compare returns an error that lists the differences.
func (m rows) compare(got rows) error {
	var lines []string
	note := func(r row, format string, values ...any) {
		slot := (r.time - slotTime(0)) / (slotTime(1) - slotTime(0))
		lines = append(lines, fmt.Sprintf("%s in %s, slot %d%s: ", r.metric, r.zone, slot, r.exemplar)+fmt.Sprintf(format, values...))
	}
	for r, want := range m {
		value, found := got[r]
		if !found {
			note(r, "%v is lost", want)
		} else if value != want {
			note(r, "got %v, want %v", value, want)
		}
	}
	for r, value := range got {
		if _, wanted := m[r]; !wanted {
			note(r, "%v was deleted", value)
		}
	}
	if len(lines) == 0 {
		return nil
	}
	slices.Sort(lines)
	return errors.New(strings.Join(lines, "; "))
}

// objects are contents by name.
type objects map[string]string

// history is what a sequence of steps leaves behind.
type history struct {
	t                        *testing.T
	want                     rows
	log, files               objects // At the end. The log is all of _catalog/.
	earlierLog               objects // At the copyLog step or the last delete, whichever is later.
	everWritten, everFlushed objects
}

func runHistory(t *testing.T, steps []step) *history {
	h := &history{t: t, want: rows{}, everWritten: objects{}, everFlushed: objects{}}
	n := newNode(t, "original")
	n.open()
	defer n.close()
	n.must(n.catalog.Checkpoint(t.Context()))
	for _, s := range slices.Concat([]step{{action: copyLog}}, steps, []step{{action: flush}}) {
		n.do(s)
		h.want.apply(s)
		h.log, h.files = n.objects()
		if s.action == copyLog || s.action == remove {
			h.earlierLog = h.log
		}
		for name, content := range h.files {
			_, seen := h.everWritten[name]
			if !seen && (s.action == flush || s.action == remove) {
				h.everFlushed[name] = content
			}
			h.everWritten[name] = content
		}
	}
	n.must(h.want.compare(n.read()))
	return h
}

// salvage restores a bucket, rebuilds its catalog, and compares the store with the model.
func (h *history) salvage(r restore) error {
	ctx := h.t.Context()
	n := newNode(h.t, "restored")
	log, files := r.objects(h)
	for _, part := range []objects{log, files} {
		for name, content := range part {
			storagetest.Put(h.t, n.bucket, name, content)
		}
	}
	report, err := rebuild.Run(ctx, n.database(), rebuild.Options{
		FS: fsys.OS, Dir: n.dir, Node: n.name, AllowMissing: true,
		Owner:     owner.Options{Bucket: n.bucket, Place: "the bucket", Self: n.name, Alone: true, Log: quiet},
		Templates: func(context.Context, *catalog.Catalog) (map[series.Tenant]series.Template, error) { return byZone, nil },
	})
	if err != nil {
		return err
	}
	if report.Copy.IsZero() || len(report.Damaged) > 0 {
		return fmt.Errorf("not all objects were read: %+v", report)
	}
	c, err := catalog.OpenSQLite(ctx, n.database(), catalog.DefaultOptions(), nil)
	n.must(err)
	n.must(errors.Join(c.ClaimLog(ctx, n.logOptions(), nil), c.Close()))

	n.open()
	defer n.close()
	warnings := fmt.Sprintf("%d unordered and %d uncertain files", len(report.Unordered), len(report.Uncertain))
	if err := h.want.compare(n.read()); err != nil {
		return fmt.Errorf("after salvage with %s: %w", warnings, err)
	}
	n.do(step{action: clean, later: 48 * time.Hour})
	if err := h.want.compare(n.read()); err != nil {
		return fmt.Errorf("after salvage with %s, and compaction: %w", warnings, err)
	}
	return nil
}

const tenant = series.DefaultTenant

var (
	quiet  = slog.New(slog.DiscardHandler)
	byZone = map[series.Tenant]series.Template{tenant: {{Label: "zone"}}}
)

// node is a store with its catalog and compactor. Nothing runs in the background.
type node struct {
	t         *testing.T
	name, dir string
	bucket    bucket.Bucket
	catalog   *catalog.Catalog
	store     *storage.Store
	compactor *compactor.Compactor
}

func newNode(t *testing.T, name string) *node {
	n := &node{t: t, name: name, dir: catalogtest.Dir(t)}
	b, err := bucket.Dir(fsys.OS, filepath.Join(n.dir, "objects"))
	n.must(err)
	n.bucket = b
	return n
}

func (n *node) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatalf("%s store: %v", n.name, err)
	}
}

func (n *node) database() string { return filepath.Join(n.dir, "catalog.db") }

func (n *node) logOptions() catalog.LogOptions {
	return catalog.LogOptions{Bucket: n.bucket, Place: "the bucket", Address: "the data directory", Self: n.name, Alone: true}
}

func (n *node) open() {
	ctx := n.t.Context()
	var err error
	catalogOptions := catalog.DefaultOptions()
	catalogOptions.Log = new(n.logOptions())
	n.catalog, err = catalog.OpenSQLite(ctx, n.database(), catalogOptions, nil)
	n.must(err)
	n.must(n.catalog.RaiseFormat(ctx, series.LatestFormat))

	storeOptions := storage.DefaultOptions()
	storeOptions.Dir, storeOptions.Node, storeOptions.Templates = n.dir, n.name, byZone
	n.store, err = storage.Open(ctx, fsys.OS, n.bucket, n.catalog, storeOptions, prometheus.NewRegistry(), quiet)
	n.must(err)
	n.must(n.store.Replay(ctx))

	o := compactor.DefaultOptions()
	o.Catalog, o.Bucket, o.Node, o.Log = n.catalog, n.bucket, n.name, quiet
	o.DutyUnderLoad, o.Collect.MaxShare = 1, 1
	n.compactor, err = compactor.New(o)
	n.must(err)
}

func (n *node) close() { n.must(errors.Join(n.store.Close(), n.catalog.Close())) }

func (n *node) do(s step) {
	ctx := n.t.Context()
	var err error
	switch s.action {
	case write:
		_, err = n.store.Append(ctx, tenant, batchOf(s))
	case remove:
		_, err = n.store.Delete(ctx, tenant, slotTime(s.first), slotTime(s.last), []*labels.Matcher{
			labels.MustNewMatcher(labels.MatchRegexp, labels.MetricName, strings.Join(s.metrics, "|")),
			labels.MustNewMatcher(labels.MatchRegexp, "zone", strings.Join(s.zones, "|")),
		})
	case flush:
		err = n.store.Flush(ctx)
	case compact, clean:
		err = n.compactor.RunOnce(ctx, compactor.OnceOptions{Now: time.Now().Add(s.later), Compact: true, CleanAll: s.action == clean, Jobs: s.jobs})
		err = errors.Join(err, n.compactor.LiftDone(ctx))
	case collect:
		err = n.compactor.Collect(ctx, time.Now().Add(24*time.Hour))
	case checkpoint:
		err = n.catalog.Checkpoint(ctx)
	}
	if err != nil {
		n.must(fmt.Errorf("%v: %w", s, err))
	}
}

func batchOf(s step) *series.Batch {
	b := &series.Batch{}
	for _, metric := range s.metrics {
		for _, zone := range s.zones {
			key := series.AppendKeyLabel(series.AppendKeyLabel([]byte(nil), labels.MetricName, metric), "zone", zone)
			e := series.Entry{Key: key, Samples: int32(s.last - s.first + 1)}
			for slot := s.first; slot <= s.last; slot++ {
				b.Samples = append(b.Samples, series.Sample{T: slotTime(slot), V: s.value})
			}
			if s.exemplars {
				e.Exemplars = 1
				b.Exemplars = append(b.Exemplars, series.Exemplar{T: slotTime(s.last), V: s.value, Labels: traceOf(s)})
			}
			b.Entries = append(b.Entries, e)
		}
	}
	return b
}

// objects returns what the bucket has.
func (n *node) objects() (log, files objects) {
	log, files = objects{}, objects{}
	for _, name := range storagetest.List(n.t, n.bucket, "") {
		part := files
		if strings.HasPrefix(name, "_catalog/") {
			part = log
		}
		part[name] = storagetest.Get(n.t, n.bucket, name)
	}
	return log, files
}

// read returns all samples and exemplars that queries see.
func (n *node) read() rows {
	ctx, got := n.t.Context(), rows{}
	add := func(ls labels.Labels, at int64, exemplar string, value float64) {
		r := row{ls.Get(labels.MetricName), ls.Get("zone"), at, exemplar}
		if _, twice := got[r]; twice {
			n.t.Errorf("%s store: %v is returned twice", n.name, r)
		}
		got[r] = value
	}
	all := []*labels.Matcher{labels.MustNewMatcher(labels.MatchRegexp, labels.MetricName, ".+")}
	set, err := n.store.Select(ctx, tenant, series.Query{Matchers: all, MinT: math.MinInt64, MaxT: math.MaxInt64})
	n.must(err)
	for set.Next() {
		var samples series.Samples
		n.must(set.At().Read(&samples))
		for i, at := range samples.Times {
			add(set.At().Labels(), at, "", samples.Values[i])
		}
	}
	n.must(errors.Join(set.Err(), set.Close()))
	found, err := n.store.SelectExemplars(ctx, tenant, math.MinInt64, math.MaxInt64, all)
	n.must(err)
	for _, s := range found {
		for _, e := range s.Exemplars {
			add(s.Labels, e.T, e.Labels.String(), e.V)
		}
	}
	return got
}
