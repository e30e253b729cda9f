package compactor

import (
	"context"
	"fmt"
	"math"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// countingBucket counts the objects that are opened, and can fail to open one.
type countingBucket struct {
	bucket.Bucket
	opened atomic.Int64
	denied string
}

func (b *countingBucket) Open(ctx context.Context, name string) (bucket.Object, error) {
	b.opened.Add(1)
	if name == b.denied {
		return nil, os.ErrPermission
	}
	return b.Bucket.Open(ctx, name)
}

// podHistory is a store with one file per day. Each has the pods "always" and "day-N".
type podHistory struct {
	*testNode
	objects *countingBucket
	first   int64
	files   []*manifest.File
}

func newPodHistory(t *testing.T, days int64, rules ...plan.Rule) *podHistory {
	h := &podHistory{testNode: newTestNode(t, nil)}
	h.first = series.Day(h.now.UnixMilli()) - days - 5
	for d := range days {
		h.files = append(h.files, h.addDay(d, plan.LevelDay, "always", fmt.Sprint("day-", d)))
	}
	h.restart(rules...)
	return h
}

func (h *podHistory) addDay(d int64, level int, pods ...string) *manifest.File {
	var all []compacttest.Series
	for _, pod := range pods {
		s := &series.Samples{}
		s.AppendFloat((h.first+d)*series.DayMillis+1000, 1, 0)
		all = append(all, compacttest.Series{Labels: labels.FromStrings("__name__", "m", "pod", pod), Samples: s})
	}
	return h.rig.Add(plan.Unit{Day: h.first + d, Days: 1}, level, all)
}

func (h *podHistory) restart(rules ...plan.Rule) {
	h.objects = &countingBucket{Bucket: h.bucket}
	h.rebuild(func(o *Options) {
		o.Bucket, o.Rules, o.Duty = h.objects, rules, 1
		o.Levels.Week, o.Levels.Month, o.Levels.Year, o.Levels.Decade, o.Levels.Century = false, false, false, false, false
	})
	h.executor, h.plan = h.merger, plan.Make
}

// deletePod adds a request that is not due yet.
func (h *podHistory) deletePod(pod string) {
	h.rig.Edit(manifest.Edit{Tombstones: []manifest.Tombstone{{
		ID: pod, Tenant: compacttest.Tenant, Cause: manifest.Deleted, Matchers: compacttest.Selector(h.t, "pod", pod),
		MinT: math.MinInt64, MaxT: math.MaxInt64, Created: h.now.UnixMilli(),
	}}})
}

func (h *podHistory) receipt(pod string) manifest.Tombstone {
	r, err := h.catalog.Receipt(h.t.Context(), pod)
	h.must(err)
	return r
}

// gone returns the positions of those of some files that are no longer live.
func (h *podHistory) gone(files []*manifest.File) (positions []int) {
	for i, f := range files {
		if !slices.Contains(h.live(), f.ID) {
			positions = append(positions, i)
		}
	}
	return positions
}

func TestDeleteRewritesOnlyMatchingFiles(t *testing.T) {
	t.Parallel()
	rule := plan.Rule{Tenant: compacttest.Tenant, Resolution: 300_000, KeepSamples: true}
	h := newPodHistory(t, 6, rule)
	h.must(h.Settle(t.Context()))
	aggregates := h.rig.Live(rule.Kind())
	h.deletePod("day-2")
	h.deletePod("nobody")

	h.objects.opened.Store(0)
	for range 3 {
		h.must(h.Settle(t.Context()))
	}
	if opened := h.objects.opened.Load(); opened != 12 || len(aggregates) != 6 {
		t.Errorf("opened %d objects for 6 files and %d of aggregates, want each once", opened, len(aggregates))
	}
	if h.receipt("nobody").Done == 0 || h.receipt("day-2").Done != 0 {
		t.Fatal("only the request that matches nothing should be complete")
	}

	h.now = h.now.Add(25 * time.Hour)
	h.restart(rule)
	h.must(h.LiftDone(t.Context()))
	if ran, err := h.round(t.Context(), round{tries: newBackoff()}); err != nil || ran.ran != 0 || h.receipt("day-2").Done != 0 {
		t.Fatalf("before the files were checked again, %d jobs ran or the request ended: %v", ran.ran, err)
	}
	h.must(h.Settle(t.Context()))
	if raw, downsampled := h.gone(h.files), h.gone(aggregates); !slices.Equal(raw, []int{2}) || len(downsampled) != 1 {
		t.Errorf("rewrote the raw files %v and the aggregates %v, want those of one day", raw, downsampled)
	}
	if r := h.receipt("day-2"); r.Done == 0 || r.Purged != 1 {
		t.Errorf("the request is not complete: %+v", r)
	}
	var raw, downsampled int64
	for f := range h.catalog.Snapshot().All() {
		if f.Kind == manifest.Samples {
			raw += f.Series
		} else {
			downsampled += f.Series
		}
	}
	if raw != 11 || downsampled != 11 {
		t.Errorf("%d raw and %d downsampled series are left, want 11 of each", raw, downsampled)
	}
}

func TestDeleteStaysOpenWhileAFileCannotBeChecked(t *testing.T) {
	t.Parallel()
	h := newPodHistory(t, 3)
	h.deletePod("day-1")
	h.objects.denied = h.files[0].Name
	if err := h.CleanTombstones(t.Context()); err == nil || h.receipt("day-1").Done != 0 {
		t.Fatalf("the request ended although a file is unreadable: %v", err)
	}
	h.objects.denied = ""
	h.must(h.CleanTombstones(t.Context()))
	if gone := h.gone(h.files); h.receipt("day-1").Done == 0 || !slices.Equal(gone, []int{1}) {
		t.Errorf("rewrote the files %v; the request is %+v", gone, h.receipt("day-1"))
	}

	h.flip(h.files[0].Name, int(h.files[0].Size-h.files[0].Tail+20))
	h.deletePod("day-0")
	if err := h.CleanTombstones(t.Context()); err == nil || h.receipt("day-0").Done != 0 {
		t.Errorf("the request ended although the index of its file is corrupt: %v", err)
	}
}

// A job that began before a request does not apply it, so its output must be checked too.
func TestDeleteFindsFilesThatAreAddedLater(t *testing.T) {
	t.Parallel()
	h := newPodHistory(t, 2)
	h.deletePod("day-1")
	h.must(h.Settle(t.Context()))
	output := *h.files[1]
	output.ID, output.Name = "output", compacttest.ObjectName("output")
	body, err := os.ReadFile(h.path(h.files[1].Name))
	h.must(err)
	h.rig.Put(output.Name, body)
	h.rig.Edit(manifest.Edit{Add: []manifest.File{output}, Remove: []string{h.files[1].ID}})
	h.must(h.LiftDone(t.Context()))
	h.must(h.Settle(t.Context()))
	if h.receipt("day-1").Done != 0 {
		t.Fatal("the request ended while a file has its rows")
	}
	h.must(h.CleanTombstones(t.Context()))
	if r := h.receipt("day-1"); r.Done == 0 || r.Purged != 1 {
		t.Errorf("the request is not complete: %+v", r)
	}
}

func TestRunCarriesOutDeletes(t *testing.T) {
	t.Parallel()
	h := newPodHistory(t, 3)
	h.deletePod("day-1")
	h.now = h.now.Add(25 * time.Hour)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- h.Run(ctx) }()
	for {
		next := h.catalog.NextSnapshot()
		if len(h.catalog.Snapshot().Tombstones(compacttest.Tenant)) == 0 {
			break
		}
		<-next
	}
	stop()
	h.must(<-ended)
	if gone := h.gone(h.files); !slices.Equal(gone, []int{1}) {
		t.Errorf("rewrote the files %v", gone)
	}
}

func TestMergesOfNewDataGoBeforeDeletes(t *testing.T) {
	t.Parallel()
	h := newPodHistory(t, 3)
	h.restart(plan.Rule{Tenant: compacttest.Tenant, Resolution: 300_000, KeepSamples: true})
	h.deletePod("day-0")
	h.addDay(4, plan.LevelWindow, "a")
	h.addDay(4, plan.LevelWindow, "b")
	h.now = h.now.Add(25 * time.Hour)
	jobs, err := h.Planned(t.Context())
	h.must(err)
	var kinds []plan.Kind
	for _, j := range jobs {
		kinds = append(kinds, j.Kind)
	}
	if want := []plan.Kind{plan.Merge, plan.Downsample, plan.Downsample, plan.Clean}; !slices.Equal(kinds, want) {
		t.Errorf("planned %v, want %v", jobs, want)
	}
}
