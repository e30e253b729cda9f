package merge

import (
	"bytes"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// icebergPlan plans for a tenant with the iceberg setting.
func (l *plannedLife) icebergPlan() (*manifest.Snapshot, []plan.Job) {
	s := l.Catalog.Snapshot()
	return s, plan.Make(plan.State{
		Files: s.All(), Now: l.now, Levels: plan.DefaultLevels(), Rules: l.rules,
		Iceberg: map[series.Tenant]bool{compacttest.Tenant: true}, IcebergReady: s.IcebergReady,
	})
}

// A converted file replaces its input in every respect, whether it has samples or downsampled data.
func TestConvert(t *testing.T) {
	for _, keep := range []bool{true, false} {
		l := newPlannedLife(t, keep)
		for range 12 {
			l.now += series.DayMillis
			l.settle(false)
		}
		l.AddTombstone(math.MinInt64, math.MaxInt64, labels.MustNewMatcher(labels.MatchEqual, "i", "1"))
		l.now++
		visible := l.Visible()
		s, jobs := l.icebergPlan()
		if len(jobs) != s.Len() || len(l.Live(manifest.Aggregates(fiveMinutes))) == 0 {
			t.Fatalf("%d files, and the jobs %v", s.Len(), jobs)
		}
		for _, j := range jobs {
			in, out := j.Inputs[0].File, &l.run(j).Files[0]
			if d := cmp.Diff(in, out, cmpopts.IgnoreFields(*in, "ID", "Name", "Size", "SHA256", "Tail", "TailCRC", "Writer", "FieldSet")); d != "" {
				t.Errorf("%v (-input +output):\n%s", j, d)
			}
			if in.Kind != manifest.Samples {
				if d := cmp.Diff(l.ReadBuckets(in), l.ReadBuckets(out), cmpopts.EquateNaNs()); d != "" {
					t.Errorf("%v (-input +output):\n%s", j, d)
				}
			}
		}
		if d := cmp.Diff(visible, l.Visible()); d != "" {
			t.Errorf("visible samples (-before +after):\n%s", d)
		}
		if s, jobs = l.icebergPlan(); len(jobs) > 0 || s.Conversion(compacttest.Tenant).PendingFiles > 0 {
			t.Errorf("after the conversion: %+v, jobs %v", s.Conversion(compacttest.Tenant), jobs)
		}
	}
}

// Other jobs come first and write the Iceberg format themselves.
func TestConversionHasLowestPriority(t *testing.T) {
	l := newPlannedLife(t, true)
	l.Add(plan.Unit{Day: compacttest.Day + 20, Days: 1}, 0, someSeries(rand.New(rand.NewPCG(1, 1)), compacttest.Day+20))
	_, jobs := l.icebergPlan()
	first := slices.IndexFunc(jobs, func(j plan.Job) bool { return j.Kind == plan.Convert })
	if first < 1 || slices.ContainsFunc(jobs[first:], func(j plan.Job) bool { return j.Kind != plan.Convert }) {
		t.Fatalf("jobs: %v", jobs)
	}
	for _, j := range jobs {
		for _, f := range l.run(j).Files {
			if !l.Catalog.Snapshot().IcebergReady(&f) {
				t.Errorf("%v wrote a file in the standard format", j)
			}
		}
	}
}

// Files with the same sequence number are ordered by ID, and stay in that order.
func TestConvertKeepsOrderOfTies(t *testing.T) {
	l := &plannedLife{rig: newRig(t, Options{}), now: 1}
	for _, v := range []float64{1, 2} {
		f := l.Write(plan.Unit{Day: compacttest.Day, Days: 1}, 0, manifest.Samples, func(b *bytes.Buffer) (block.Meta, error) {
			w, err := block.NewWriter(b, block.Options{})
			if err == nil {
				err = w.Append(compacttest.ParseLabels("m"), &series.Samples{Times: []int64{compacttest.Day * series.DayMillis}, Values: []float64{v}})
			}
			if err != nil {
				return block.Meta{}, err
			}
			return w.Close()
		})
		f.Seq = 1
		l.Commit(f)
	}
	visible := l.Visible()
	_, jobs := l.icebergPlan()
	l.run(jobs[0])
	if d := cmp.Diff(visible, l.Visible()); d != "" || jobs[0].Kind != plan.Convert {
		t.Errorf("%v (-before +after):\n%s", jobs[0], d)
	}
}

func TestLabelsAvoidFixedColumns(t *testing.T) {
	r := newRig(t, Options{})
	var names []string
	for _, c := range slices.Concat(block.SampleColumns(), block.AggregateColumns()) {
		names = append(names, c.Name)
	}
	fields, err := manifest.Fields{}.Register(t.Context(), r.Catalog, compacttest.Tenant, names)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range fields.List() {
		if slices.Contains(names, f.Column) {
			t.Errorf("label %s has the column %s", f.Label, f.Column)
		}
	}
}
