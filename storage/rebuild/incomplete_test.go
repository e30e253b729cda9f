package rebuild

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// mirror is a store whose snapshot and data files are copied at different times.
type mirror struct {
	*rig
	catalog *catalog.Catalog
}

// open makes a catalog of the files that were written so far, and returns them in the order of writes.
func (r *rig) open() (*mirror, []manifest.File) {
	r.t.Helper()
	_, c, files := r.run()
	r.allowMissing = true
	return &mirror{r, c}, files
}

func (m *mirror) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *mirror) commit(e manifest.Edit) {
	m.t.Helper()
	e.Token = id(100 + int(m.catalog.Snapshot().Version()))
	_, err := m.catalog.Commit(m.t.Context(), e)
	m.must(err)
}

// replace commits a job whose output is not in the bucket.
func (m *mirror) replace(kind manifest.Kind, inputs ...manifest.File) manifest.File {
	m.t.Helper()
	out := inputs[len(inputs)-1]
	out.ID, out.Kind, out.Level, out.Clean, out.SamplesDropped = id(8), kind, 2, m.catalog.Snapshot().Version(), kind.Resolution() > 0
	out.Name = series.ObjectName(out.Tenant, kind, out.Day, out.Days, out.Partition, out.Level, out.ID)
	e := manifest.Edit{Add: []manifest.File{out}}
	for _, f := range inputs {
		e.Remove = append(e.Remove, f.ID)
	}
	m.commit(e)
	return out
}

// deleteWhile completes a delete of the metric a during which job runs.
func (m *mirror) deleteWhile(request string, job func()) {
	m.t.Helper()
	m.commit(manifest.Edit{Tombstones: []manifest.Tombstone{{
		ID: request, Tenant: "t", Cause: manifest.Deleted, MaxT: (day + 1) * series.DayMillis, Created: start.Add(5 * time.Minute).UnixMilli(),
		Matchers: []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "__name__", "a")},
	}}})
	job()
	m.commit(manifest.Edit{Lift: []string{request}})
}

func (m *mirror) save() {
	m.t.Helper()
	catalogtest.SaveCopy(m.t, m.catalog, m.bucket)
}

func (m *mirror) lose(names ...string) {
	m.t.Helper()
	for _, name := range names {
		m.must(m.bucket.Delete(m.t.Context(), name))
	}
}

// salvage checks the live files of the new catalog, in the order of writes, and that none is uncertain.
func (m *mirror) salvage(want ...string) (*manifest.Snapshot, []manifest.File) {
	m.t.Helper()
	report, c, files := m.run()
	if diff := cmp.Diff(want, names(files)); diff != "" {
		m.t.Fatalf("live files (-want +got):\n%s", diff)
	}
	if len(report.Uncertain) > 0 || !report.Kept || report.Copied+report.Added != len(want) {
		m.t.Errorf("%+v", report)
	}
	return c.Snapshot(), files
}

func TestInputsReplaceAMissingOutput(t *testing.T) {
	t.Parallel()
	for _, kind := range []manifest.Kind{manifest.Samples, manifest.Aggregates(300_000)} {
		for _, purged := range []bool{false, true} {
			r := newRig(t)
			want := []string{r.samples("k=1", 1, 1, 1, 5, "a"), r.samples("k=1", 0, 2, 0, 5, "a"), r.samples("k=1", 0, 3, 0, 5, "a")}
			m, files := r.open()
			m.replace(kind, files[:2]...)
			if purged {
				m.must(m.catalog.Purge(t.Context(), []string{files[0].ID, files[1].ID}))
			}
			m.save()
			m.salvage(want...)
		}
	}
}

func TestOutputReplacesMissingInputs(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	inputs := []string{r.samples("k=1", 0, 1, 0, 5, "a"), r.samples("k=1", 0, 2, 0, 5, "a")}
	m, _ := r.open()
	m.save()
	m.lose(inputs...)
	output := r.samples("k=1", 1, 3, 50, 5, "a") // It includes flushes that followed the snapshot.
	overwrite := r.samples("k=1", 0, 4, 0, 5, "a")
	m.salvage(output, overwrite)
}

// The inputs were flushed after the snapshot, and deleted before the mirror reached them. No file of the snapshot is missing.
func TestOutputOfUnknownInputs(t *testing.T) {
	t.Parallel()
	for job, write := range map[string]func(*rig) string{
		"merge":                      func(r *rig) string { return r.samples("k=1", 1, 20, 50, 9, "a") },
		"merge in another partition": func(r *rig) string { return r.samples("k=2", 1, 20, 50, 5, "b") },
		"rewrite of a flush":         func(r *rig) string { return r.samples("k=1", 0, 20, 50, 5, "b") },
		"drop of raw samples": func(r *rig) string {
			r.flushes = 50
			return r.downsampled("k=1", 300_000, 20, 1000, "b")
		},
	} {
		t.Run(job, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			old := r.samples("k=1", 0, 1, 0, 5, "a")
			m, _ := r.open()
			m.save()
			output := write(r)
			r.allowMissing = false
			if _, err := r.rebuild(filepath.Join(t.TempDir(), "refused.db")); !errors.Is(err, ErrOnlyCopy) {
				t.Fatalf("without AllowMissing: got %v, want ErrOnlyCopy", err)
			}
			r.allowMissing = true
			m.salvage(old, output)
		})
	}
}

func TestOutputsAreSkippedIfTheirInputsExist(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	old := r.samples("k=1", 0, 1, 0, 1000, "a")
	m, _ := r.open()
	m.save()
	flush := r.samples("k=1", 0, 20, 0, 1000, "b")
	r.samples("k=1", 1, 21, 50, 1000, "a", "b")
	r.downsampled("k=1", 300_000, 22, 1000, "a", "b")
	r.allowMissing = false
	report, _, files := r.run()
	if !slices.Equal(names(files), []string{old, flush}) || report.Left != 2 || report.Kept {
		t.Errorf("%v, %+v", names(files), report)
	}
}

// A node has run with the mirror's log for so long that the snapshot is much later than the flush that the log lacked.
func TestOldUnknownFlushIsAdded(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	known := r.samples("k=1", 0, 1, 0, 5, "a")
	m, _ := r.open()
	m.save()
	old, later := r.samples("k=2", 0, -120, 0, 5, "b"), r.samples("k=3", 0, 20, 0, 5, "c")
	d, err := Compare(t.Context(), m.catalog, r.bucket)
	m.must(err)
	if diff := cmp.Diff(Differences{Unknown: []string{old, later}}, d); diff != "" {
		t.Errorf("differences (-want +got):\n%s", diff)
	}
	if _, _, files := r.run(); !slices.Equal(slices.Sorted(slices.Values(names(files))), []string{known, old, later}) {
		t.Errorf("live files: %v", names(files))
	}
}

func TestPartOfAnOutputIsReported(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	live := r.samples("k=1", 2, 1, 1, 5, "a", "b", "c")
	m, _ := r.open()
	m.save()
	r.samples("k=1", 2, 20, 50, 9, "a", "b")
	report, _, _ := r.run()
	if len(report.Uncertain) != 1 || !strings.HasPrefix(report.Uncertain[0], live) || !report.Kept {
		t.Errorf("%+v", report)
	}
}

func TestUnlistedFileIsNotMissing(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	name := r.samples("k=1", 0, 1, 0, 5, "a")
	other := r.samples("k=2", 0, 2, 0, 5, "a")
	lost := r.samples("k=1", 0, 3, 0, 5, "b")
	m, _ := r.open()
	m.save()
	m.lose(lost)
	r.unlisted = name
	d, err := Compare(t.Context(), m.catalog, laggingListing{r.bucket, name})
	if err != nil || !slices.Equal(d.Missing, []string{lost}) {
		t.Errorf("missing files: %v, %v", d.Missing, err)
	}
	report, _, files := r.run()
	if got := names(files); len(got) != 2 || !slices.Contains(got, name) || !slices.Contains(got, other) || !slices.Equal(report.Missing, []string{lost}) {
		t.Errorf("%v, %+v", got, report)
	}
}

func TestAggregatesReplaceMissingSamples(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	raw := r.samples("k=1", 2, 1, 1, 1000, "a")
	m, _ := r.open()
	m.save()
	m.lose(raw)
	if _, files := m.salvage(r.aggregates("k=1", 2, 1000)); !files[0].SamplesDropped {
		t.Error("the aggregates are not marked as the only copy")
	}
}

// A job that drops some raw samples writes aggregates and the remaining samples. Only the aggregates were copied.
func TestInputReplacesPartOfAnOutput(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	raw := r.samples("k=1", 2, 1, 1, 1000, "a", "b")
	m, files := r.open()
	copied := m.replace(manifest.Samples, files...)
	copied.ID, copied.Name, copied.Kind, copied.SamplesDropped = id(2), r.aggregates("k=1", 2, 1000), manifest.Aggregates(300_000), true
	m.commit(manifest.Edit{Add: []manifest.File{copied}})
	m.save()
	m.salvage(raw)
}

func TestLiveOriginalsDoNotReplaceEachOther(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	first, lost := r.aggregates("k=1", 1, 1000), r.samples("k=1", 0, 3, 0, 5, "b")
	m, files := r.open()
	late := files[0]
	late.ID, late.Name, late.Seq = id(2), r.aggregates("k=1", 2, 1), 0
	m.commit(manifest.Edit{Add: []manifest.File{late}})
	m.save()
	m.lose(lost)
	m.salvage(first, late.Name)
}

func TestReturningFileDoesNotUndoADelete(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	input := r.samples("k=1", 1, 1, 1, 5, "a", "b")
	m, files := r.open()
	m.deleteWhile(id(5), func() { m.replace(manifest.Samples, files...) })
	m.save()
	later := r.samples("k=1", 0, 20, 0, 5, "a")
	s, files := m.salvage(input, later)
	if len(s.Mask(&files[0])) != 1 || len(s.Mask(&files[1])) != 0 {
		t.Errorf("deletes of the input: %v, and of the later flush: %v", s.Mask(&files[0]), s.Mask(&files[1]))
	}
}

// A flush follows the catalog version that it records, even if the snapshot has dropped all records that show that.
func TestDeleteIsNotRepeatedOnALaterFlush(t *testing.T) {
	r := newRig(t)
	r.samples("k=1", 0, 1, 0, 5, "a")
	r.samples("k=2", 0, 2, 0, 5, "b")
	m, inputs := r.open()
	m.deleteWhile(id(5), func() {})
	deleted := m.catalog.Snapshot().Version()
	corrected := inputs[0]
	corrected.ID, corrected.Seq, corrected.Name = id(6), 0, r.flush(6, deleted)
	m.commit(manifest.Edit{Add: []manifest.File{corrected}})

	// Both partitions are compacted later. The output of the other one has a sequence number from before the delete.
	corrected.Seq = m.catalog.Snapshot().Version()
	m.replace(manifest.Samples, inputs[0], corrected)
	other := inputs[1]
	other.ID, other.Level, other.Name = id(9), 1, r.samples("k=2", 1, 9, other.Seq, 5, "b")
	m.commit(manifest.Edit{Add: []manifest.File{other}, Remove: []string{inputs[1].ID}})
	m.lose(inputs[1].Name)
	m.must(m.catalog.Purge(t.Context(), []string{inputs[0].ID, inputs[1].ID, corrected.ID}))
	m.save()

	_, c, files := m.run()
	hidden := map[string]bool{}
	for _, f := range files {
		hidden[f.Name] = slices.ContainsFunc(c.Snapshot().Tombstones("t"), func(d *manifest.Tombstone) bool { return d.Hides(&f) })
	}
	if isHidden, live := hidden[corrected.Name]; !live || isHidden || !hidden[inputs[0].Name] {
		t.Errorf("the delete must apply to %s and not to %s: %v", inputs[0].Name, corrected.Name, hidden)
	}
}

// A delete flushes the samples that it matches, so their file is newer than the request.
func TestDeleteIsRepeatedOnItsOwnFlush(t *testing.T) {
	r := newRig(t)
	r.samples("k=1", 0, 1, 0, 5, "b")
	m, inputs := r.open()
	own := inputs[0]
	own.ID, own.Seq, own.MinName, own.MaxName = id(6), 0, "a", "a"
	own.Name = r.flush(6, m.catalog.Snapshot().Version())
	m.commit(manifest.Edit{Add: []manifest.File{own}})
	m.deleteWhile(id(5), func() { m.commit(manifest.Edit{Remove: []string{own.ID}}) })
	m.must(m.catalog.Purge(t.Context(), []string{own.ID}))
	m.save()

	s, files := m.salvage(inputs[0].Name, own.Name)
	if !slices.ContainsFunc(s.Tombstones("t"), func(d *manifest.Tombstone) bool { return d.Hides(&files[1]) }) {
		t.Errorf("no delete applies to %+v", files[1])
	}
}

func TestFileOfAForgottenDeleteIsLeftOut(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.receiptBytes = 1
	input := r.samples("k=1", 1, 1, 1, 5, "a", "b")
	m, files := r.open()
	m.deleteWhile(id(5), func() { m.replace(manifest.Samples, files...) })
	m.deleteWhile(id(6), func() {})
	m.save()
	report, _, files := r.run()
	if slices.Contains(names(files), input) || len(report.Uncertain) != 1 || !report.Kept {
		t.Errorf("%v, %+v", names(files), report)
	}
}

// The store continued from a log that lacked the output, and used its sequence number again.
func TestOutputOfLostCommitsDoesNotUndoLaterChanges(t *testing.T) {
	t.Parallel()
	for _, change := range []string{"delete", "overwrite"} {
		r := newRig(t)
		r.samples("k=1", 0, 1, 0, 5, "a")
		if change == "overwrite" {
			r.samples("k=1", 0, 5, 0, 5, "a")
		}
		m, before := r.open()
		if change == "delete" {
			m.deleteWhile(id(5), func() {})
		}
		m.save()
		output := r.samples("k=1", 1, 3, 50, 5, "a", "b")
		report, _, files := r.run()
		if !slices.Equal(names(files), names(before)) || len(report.Uncertain) != 1 || !strings.Contains(report.Uncertain[0], output) {
			t.Errorf("%s: %v, %+v", change, names(files), report)
		}
	}
}

func TestMissingFilesStayListedByDefault(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.samples("k=1", 0, 1, 0, 5, "a")
	m, files := r.open()
	output := m.replace(manifest.Samples, files...)
	m.save()
	r.allowMissing = false
	m.salvage(output.Name)
}
