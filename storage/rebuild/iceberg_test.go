package rebuild

import (
	"io"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/block"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// iceberg writes an Iceberg-compatible file at level 0, with one series that has the given labels.
func (r *rig) iceberg(minute int, sequence int64, fields []series.Field, names ...string) string {
	r.t.Helper()
	ls := labels.NewBuilder(labels.FromStrings("__name__", "a"))
	for _, name := range names {
		ls.Set(name, "x")
	}
	return r.put(manifest.Samples, "k=1", 0, minute, func(w io.Writer) error {
		b, err := block.NewWriter(w, block.Options{Sequence: sequence, Labels: names, Iceberg: true, Fields: fields})
		if err == nil {
			err = b.Append(ls.Labels(), some(1))
		}
		if err == nil {
			_, err = b.Close()
		}
		return err
	})
}

func TestIcebergFieldsAreRecovered(t *testing.T) {
	r := newRig(t)
	fields := []series.Field{{ID: 101, Label: "job", Column: "job"}, {ID: 104, Label: "k8s.pod", Column: "k8s_pod"}}
	r.samples("k=1", 0, 1, 0, 5, "a")
	r.iceberg(2, 0, []series.Field{{ID: 101, Label: "other", Column: "other"}}, "other") // From before a restore.
	r.iceberg(3, 0, fields, "job", "mapped")                                             // There is room for "mapped" now.
	want := []string{r.iceberg(4, 0, fields, "job"), r.iceberg(5, 0, fields, "k8s.pod")}

	report, c, files := r.run()
	s := c.Snapshot()
	if d := cmp.Diff(fields, s.Fields("t").List()); d != "" {
		t.Errorf("fields (-want +got):\n%s", d)
	}
	if ready := names(slices.DeleteFunc(files, func(f manifest.File) bool { return !s.IcebergReady(&f) })); !slices.Equal(ready, want) {
		t.Errorf("ready files are %v, want %v", ready, want)
	}
	if !slices.Equal(report.Iceberg, []series.Tenant{"t"}) {
		t.Errorf("the setting was recovered for %v", report.Iceberg)
	}
}

// A converted flush keeps its place in the order of writes, although its ID is later.
func TestConvertedFlushKeepsItsOrder(t *testing.T) {
	r := newRig(t)
	later := r.samples("k=1", 1, 1, 9, 5, "a")
	converted := r.iceberg(2, 7, nil)
	if _, _, files := r.run(); !slices.Equal(names(files), []string{converted, later}) {
		t.Errorf("files are %v", names(files))
	}
}

// A flush that was converted after the snapshot is not taken for a new flush, which would override later writes.
func TestConversionAfterSnapshotIsRepeated(t *testing.T) {
	h, first := newHistory(t, false)
	overwrite := h.add(first, 0, 1, 0)
	catalogtest.SaveCopy(t, h.catalog, h.bucket)
	h.iceberg(2, first.Seq, nil, "job")
	if _, _, files := h.run(); !slices.Equal(names(files), []string{first.Name, overwrite.Name}) {
		t.Errorf("files are %v", names(files))
	}
}
