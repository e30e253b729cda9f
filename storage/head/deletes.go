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

func (s Stamp) position() manifest.DeletePosition {
	return manifest.DeletePosition{Version: s.Version, Time: s.Time, Exact: true}
}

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
	inOrder := [...]*int64{&f.historyBefore, &f.stamp.Time, &f.stamp.Version}
	if f.count < len(inOrder) {
		*inOrder[f.count] = n
		f.count++
	}
}

// stampOf returns the stamp of a frame, or unstamped.
func stampOf(frame []byte) Stamp {
	_, payload := ParseFrame(frame)
	fields := noFields
	_ = splitPayload(payload, func(_ series.Tenant, rec []byte) error { // The reader reports invalid frames.
		if len(rec) == 0 || rec[0] != typeMetadata {
			return nil
		}
		n, list, err := readMetadata(rec)
		if len(list) == 0 {
			fields.add(n)
		}
		return err
	})
	return fields.stamp
}

// EarliestStamp finds the position of a segment. The zero value has seen no frame.
type EarliestStamp struct {
	earliest Stamp
	found    bool
}

// Add takes account of a frame.
func (e *EarliestStamp) Add(frame []byte) {
	s := stampOf(frame)
	switch {
	case s == unstamped:
	case e.found:
		e.earliest = Stamp{Time: min(e.earliest.Time, s.Time), Version: min(e.earliest.Version, s.Version)}
	default:
		e.earliest, e.found = s, true
	}
}

// Position returns a position that precedes every delete which any of the frames precedes, and false if none has a stamp.
func (e *EarliestStamp) Position() (manifest.DeletePosition, bool) {
	return e.earliest.position(), e.found
}

// Deletes are the delete requests that a RecordReader applies to the frames that precede them. One goroutine uses it at a time.
type Deletes struct {
	byTenant map[series.Tenant][]*manifest.Tombstone
	byLabel  map[requiredLabel][]*manifest.Tombstone
	bySeries map[*Chunks][]*manifest.Tombstone
	withhold map[series.Tenant]bool

	// Removed counts the samples and exemplars that a request covers, and Withheld the other ones that were left out.
	Removed  map[series.Tenant]int
	Withheld map[series.Tenant]int
}

// requiredLabel is a label that all series of a request have. It is empty if the request has no such label.
type requiredLabel struct {
	tenant series.Tenant
	labels.Label
}

// NewDeletes returns nil if there is nothing to leave out. All samples of the tenants in withhold are left out.
func NewDeletes(list []manifest.Tombstone, withhold map[series.Tenant]bool) *Deletes {
	if len(list) == 0 && len(withhold) == 0 {
		return nil
	}
	d := &Deletes{
		byTenant: map[series.Tenant][]*manifest.Tombstone{},
		byLabel:  map[requiredLabel][]*manifest.Tombstone{},
		bySeries: map[*Chunks][]*manifest.Tombstone{},
		withhold: withhold,
		Removed:  map[series.Tenant]int{},
		Withheld: map[series.Tenant]int{},
	}
	for i := range list {
		request := &list[i]
		key := d.rarestLabel(request)
		d.byTenant[request.Tenant] = append(d.byTenant[request.Tenant], request)
		d.byLabel[key] = append(d.byLabel[key], request)
	}
	return d
}

// rarestLabel chooses the required label of a request that has the fewest requests so far, so that a series is compared with few.
func (d *Deletes) rarestLabel(request *manifest.Tombstone) requiredLabel {
	best := requiredLabel{tenant: request.Tenant}
	for _, m := range request.Matchers {
		if m.Type != labels.MatchEqual || m.Value == "" {
			continue
		}
		candidate := requiredLabel{request.Tenant, labels.Label{Name: m.Name, Value: m.Value}}
		if best.Name == "" || len(d.byLabel[candidate]) < len(d.byLabel[best]) {
			best = candidate
		}
	}
	return best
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

// covers reports whether a request applies to a sample or exemplar that was written with a stamp.
func (d *Deletes) covers(t series.Tenant, s *Chunks, at int64, written Stamp) bool {
	if len(d.byTenant[t]) == 0 {
		return false
	}
	requests, found := d.bySeries[s]
	if !found {
		requests = d.matching(t, s.Labels())
		d.bySeries[s] = requests
	}
	return slices.ContainsFunc(requests, func(request *manifest.Tombstone) bool {
		inRange := request.MinT <= at && at <= request.MaxT
		return inRange && written.position().Precedes(request.Seq, request.Created)
	})
}

// deleted reports whether a sample or exemplar of the current frame is to be left out, and counts it.
func (o *Origin) deleted(t series.Tenant, s *Chunks, at int64) bool {
	d := o.Deletes
	switch {
	case d == nil:
		return false
	case d.covers(t, s, at, o.fields.stamp):
		d.Removed[t]++
		return true
	case d.withhold[t]:
		d.Withheld[t]++
		return true
	}
	return false
}

// withoutDeleted removes the deleted samples of a series in place.
func (o *Origin) withoutDeleted(t series.Tenant, s *Chunks, samples []record.RefSample) []record.RefSample {
	if o.Deletes == nil {
		return samples
	}
	return slices.DeleteFunc(samples, func(f record.RefSample) bool { return o.deleted(t, s, f.T) })
}
