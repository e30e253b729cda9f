package head

import (
	"math"
	"slices"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/tsdb/record"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file leaves deleted samples out when a WAL is read. See "Missed deletes" in wal/FORMAT.md.

// Stamp says when a frame was written.
type Stamp struct {
	Time    int64 // In Unix milliseconds.
	Version int64 // Of the writer's catalog snapshot, or 0.
}

// unstamped precedes no delete.
var unstamped = Stamp{Time: math.MaxInt64, Version: math.MaxInt64}

func (s Stamp) precedes(t *manifest.Tombstone) bool { return s.Version < t.Seq && s.Time <= t.Created }

// Fields adds what applies to the following samples. If they are imported, those before historyBefore activate no series. Otherwise
// it is math.MinInt64. The stamp may be nil. Each number is a metadata record without metrics, which earlier releases ignore.
func (w *RecordWriter) Fields(historyBefore int64, s *Stamp) {
	if historyBefore != math.MinInt64 || s != nil {
		w.Metadata(historyBefore, nil)
	}
	if s != nil {
		w.Metadata(s.Time, nil)
		w.Metadata(s.Version, nil)
	}
}

// frameFields are what RecordWriter.Fields has added to a frame.
type frameFields struct {
	count         int
	historyBefore int64
	stamp         Stamp
}

var noFields = frameFields{historyBefore: math.MinInt64, stamp: unstamped}

func (f *frameFields) add(n int64) {
	if fields := [...]*int64{&f.historyBefore, &f.stamp.Time, &f.stamp.Version}; f.count < len(fields) {
		*fields[f.count] = n
		f.count++
	}
}

// WriteTime returns when a frame was written, or math.MaxInt64 if it does not say.
func WriteTime(frame []byte) int64 {
	_, payload := ParseFrame(frame)
	fields := noFields
	_ = splitPayload(payload, func(_ series.Tenant, rec []byte) error { // The reader reports invalid frames.
		if len(rec) == 0 || rec[0] != typeMetadata {
			return nil
		}
		at, list, err := readMetadata(rec)
		if len(list) == 0 {
			fields.add(at)
		}
		return err
	})
	return fields.stamp.Time
}

// Deletes are the delete requests that a RecordReader applies to the frames that precede them. One goroutine uses it at a time.
type Deletes struct {
	byTenant map[series.Tenant][]*manifest.Tombstone
	byLabel  map[requiredLabel][]*manifest.Tombstone
	bySeries map[*Chunks][]*manifest.Tombstone
	// Removed counts the samples and exemplars that were left out.
	Removed map[series.Tenant]int
}

// requiredLabel is a label that all series of a request have. It is empty if the request has no such label.
type requiredLabel struct {
	tenant series.Tenant
	labels.Label
}

// NewDeletes returns nil if the list is empty.
func NewDeletes(list []manifest.Tombstone) *Deletes {
	if len(list) == 0 {
		return nil
	}
	d := &Deletes{
		byTenant: map[series.Tenant][]*manifest.Tombstone{}, byLabel: map[requiredLabel][]*manifest.Tombstone{},
		bySeries: map[*Chunks][]*manifest.Tombstone{}, Removed: map[series.Tenant]int{},
	}
	for i, t := range list {
		key := requiredLabel{tenant: t.Tenant}
		for _, m := range t.Matchers { // Choose the label with the fewest requests so far.
			other := requiredLabel{t.Tenant, labels.Label{Name: m.Name, Value: m.Value}}
			if m.Type == labels.MatchEqual && m.Value != "" && (key.Name == "" || len(d.byLabel[other]) < len(d.byLabel[key])) {
				key = other
			}
		}
		d.byTenant[t.Tenant], d.byLabel[key] = append(d.byTenant[t.Tenant], &list[i]), append(d.byLabel[key], &list[i])
	}
	return d
}

// matching returns the requests that select a series.
func (d *Deletes) matching(t series.Tenant, ls labels.Labels) (found []*manifest.Tombstone) {
	try := func(l labels.Label) {
		for _, by := range d.byLabel[requiredLabel{t, l}] {
			if by.HidesSeries(ls) {
				found = append(found, by)
			}
		}
	}
	try(labels.Label{})
	ls.Range(try)
	return found
}

// Of returns the requests of a tenant.
func (d *Deletes) Of(t series.Tenant) []*manifest.Tombstone { return d.byTenant[t] }

// deleted reports whether a sample or exemplar of the current frame is to be left out.
func (o *Origin) deleted(t series.Tenant, s *Chunks, at int64) bool {
	d := o.Deletes
	if d == nil || len(d.byTenant[t]) == 0 {
		return false
	}
	own, found := d.bySeries[s]
	if !found {
		own = d.matching(t, s.Labels())
		d.bySeries[s] = own
	}
	if !slices.ContainsFunc(own, func(by *manifest.Tombstone) bool {
		return by.MinT <= at && at <= by.MaxT && o.fields.stamp.precedes(by)
	}) {
		return false
	}
	d.Removed[t]++
	return true
}

// withoutDeleted removes the deleted samples of a series in place.
func (o *Origin) withoutDeleted(t series.Tenant, s *Chunks, samples []record.RefSample) []record.RefSample {
	if o.Deletes == nil {
		return samples
	}
	return slices.DeleteFunc(samples, func(f record.RefSample) bool { return o.deleted(t, s, f.T) })
}
