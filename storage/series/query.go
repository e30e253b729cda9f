package series

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/prometheus/prometheus/model/labels"
)

// Query asks for series by label and for their samples by time.
type Query struct {
	Matchers []*labels.Matcher
	MinT     int64 // Milliseconds, included.
	MaxT     int64 // Milliseconds, included.
	// Limit is the greatest number of series (of values, for label questions)
	// that the caller wants; 0 is all. If more match, a lookup of labels (see also
	// NoSamples) may return any of them, not only those that sort first.
	Limit int
	// Unsorted: series may come in any order, which is cheaper where they are very
	// many.
	Unsorted bool
	// AnyOrder extends Unsorted to small results, which a Source otherwise sorts anyway so that their order is predictable.
	AnyOrder bool
	// Newest: only the newest sample of each series in the range is wanted. Older ones may
	// be left out.
	Newest bool
	// Presence, if not 0, says that only the presence of samples matters, which are current
	// for so many milliseconds: at each time from MinT+Presence-1 to MaxT, whether there is
	// a newest sample that is not older, and no staleness marker. Series.Read may return
	// other samples of which the same is true, without values.
	Presence int64
	// NoSamples: only labels are wanted; Series.Read will not be called.
	NoSamples bool
	// Exact makes a Select with NoSamples leave out the series that have no sample in the range. A staleness marker counts as one,
	// and downsampled data counts from the first to the last sample of each interval. It reads rows only where indexes cannot tell.
	Exact bool
}

// Source answers reads. All methods may be called from any goroutine; each
// answers from one consistent state and includes every sample whose Append had
// returned before the call or, if the context has a ReadScope, before that began.
//
// Errors: a missing or damaged file is an error wrapping ErrCorrupt that names
// it, never a shorter answer.
type Source interface {
	// Select returns the matching series that have samples in the range as far
	// as indexes tell; a returned series may turn out to be empty, unless q.Exact is set. The caller
	// closes the set, and keeps ctx alive until then: reads use it too.
	Select(ctx context.Context, tenant Tenant, q Query) (Set, error)
	// LabelNames returns the sorted names used by matching series. Time ranges
	// are applied as far as indexes tell, without reading samples.
	LabelNames(ctx context.Context, tenant Tenant, q Query) ([]string, error)
	// LabelValues returns the sorted values of one label, likewise.
	LabelValues(ctx context.Context, tenant Tenant, name string, q Query) ([]string, error)
}

// ExemplarSource answers questions for exemplars.
type ExemplarSource interface {
	// SelectExemplars returns, for each series that matches any of the matcher
	// sets, its exemplars in time order. Series come in label order.
	SelectExemplars(ctx context.Context, tenant Tenant, minT, maxT int64, sets ...[]*labels.Matcher) ([]ExemplarSeries, error)
}

// ExemplarSeries is one series and its exemplars.
type ExemplarSeries struct {
	Labels    labels.Labels
	Exemplars []Exemplar
}

// MetadataSource answers questions for what metrics mean.
type MetadataSource interface {
	// Metadata returns what is known of one metric, or of all if metric is "".
	// If limit is positive, the caller needs only that many metrics, and any will do. The result may have more.
	Metadata(ctx context.Context, tenant Tenant, metric string, limit int) ([]Metadata, error)
}

// Set iterates over series, each once: in the order of their labels, unless the
// query was Unsorted. It is used by one goroutine.
type Set interface {
	Next() bool
	At() Series // Valid until the set is closed, also after Next.
	Err() error
	// Close lets go of files. It must be called once, after the last Read.
	Close() error
}

// Series is one label set and access to its samples.
type Series interface {
	Labels() labels.Labels
	// Read replaces what is in dst by the series' samples in the query's range:
	// in time order, one a millisecond. It reuses the arrays of dst. Reading
	// several series in the order of the set is the fast way; any order works,
	// as does reading one twice. Read may be called from any goroutine.
	Read(dst *Samples) error
}

// Version is what a Changes had seen at one time. It is valid only in the process that
// made it.
type Version struct {
	Writes  uint64 // To memory.
	Catalog int64
	Others  string // What other nodes have seen whose memory is read, too.
}

// TimeRange is in milliseconds, both ends included.
type TimeRange struct{ MinT, MaxT int64 }

// Union returns the times that are in any of the ranges: sorted and disjoint. It changes
// the slice.
func Union(list []TimeRange) []TimeRange {
	slices.SortFunc(list, func(a, b TimeRange) int { return cmp.Compare(a.MinT, b.MinT) })
	out := list[:0]
	for _, r := range list {
		if n := len(out); n > 0 && r.MinT <= out[n-1].MaxT {
			out[n-1].MaxT = max(out[n-1].MaxT, r.MaxT)
		} else {
			out = append(out, r)
		}
	}
	return out
}

// Changes proves that answers still hold. Both methods may be called from any goroutine.
type Changes interface {
	// VersionOf is called before the reads that ChangedSince is asked about. It
	// may wait for the catalog's database and for other nodes.
	//
	// Errors: ErrOverload if it cannot be known now what others have committed; then no
	// answer is certain to hold.
	VersionOf(ctx context.Context, t Tenant) (Version, error)
	// ChangedSince is VersionOf, and also returns for each read the times in its range at which a Select may find something
	// else than one that began after the version since was returned: sorted and disjoint. They cover every write, delete and
	// retention step that a read in the same ReadScope must see. Samples that this node only moved, from memory to
	// files or between files, are no change.
	ChangedSince(ctx context.Context, t Tenant, since Version, reads ...Query) (now Version, changed [][]TimeRange, err error)
}

// Partial collects why an answer may lack samples. All methods may be called from any goroutine;
// those of a nil one are for who cannot be told.
type Partial struct {
	accepts bool // Errors, because some nodes could not be asked.

	mu    sync.Mutex // Guards lack and doubt.
	lack  []string
	doubt string
}

type partialKey struct{}

// WithLack returns a context that collects what the answers to its queries may lack.
func WithLack(ctx context.Context) context.Context {
	return context.WithValue(ctx, partialKey{}, &Partial{})
}

// WithPartial is WithLack for queries that are answered also if not all nodes can be asked.
func WithPartial(ctx context.Context) context.Context {
	return context.WithValue(ctx, partialKey{}, &Partial{accepts: true})
}

// PartialOf returns the Partial of a context, or nil.
func PartialOf(ctx context.Context) *Partial {
	p, _ := ctx.Value(partialKey{}).(*Partial)
	return p
}

// Accepts notes an error and reports whether the answer may be given without what it is
// about: only if others could not be asked.
func (p *Partial) Accepts(err error) bool {
	if p == nil || !p.accepts || !errors.Is(err, ErrNotReady) {
		return false
	}
	p.Lacks(err.Error())
	return true
}

// Lacks notes what an answer lacks that nobody here can ask for.
func (p *Partial) Lacks(text string) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !slices.Contains(p.lack, text) {
		p.lack = append(p.lack, text)
	}
}

// Doubt notes why an answer cannot be shown to be current. Unlike Lacks, it does not keep rules from using the answer.
func (p *Partial) Doubt(text string) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.doubt = text
}

// Warnings returns what the client of a query must be told: Lack, and the doubt, if any.
func (p *Partial) Warnings() []string {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.doubt == "" {
		return slices.Clone(p.lack)
	}
	return append(slices.Clone(p.lack), p.doubt)
}

// Lack returns what was noted.
func (p *Partial) Lack() []string {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.lack)
}
