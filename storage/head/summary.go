package head

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"

	promlabels "github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/tsdb/record"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Summary describes a generation whose samples are not in memory: each tenant's time range and tables. It tells which reads
// can do without the generation. Its size does not depend on the number of series or samples. It is safe for concurrent use.
type Summary struct {
	number uint64 // See Generation.Number.

	mu      sync.Mutex // Guards what follows.
	tenants map[series.Tenant]*tenantSummary
	frames  map[uint64]uint64 // See Covered.
}

type tenantSummary struct {
	times  timeRange
	tables tableIndex
}

// NewSummary returns the summary of an empty generation.
func NewSummary(number uint64) *Summary {
	return &Summary{number: number, tenants: map[series.Tenant]*tenantSummary{}, frames: map[uint64]uint64{}}
}

// Summarize describes a generation that has no writers. frames is the number of its last frame, by origin.
func Summarize(g *Generation, frames map[uint64]uint64) *Summary {
	s := NewSummary(g.Number)
	maps.Copy(s.frames, frames)
	for _, m := range g.Tenants() {
		tenant := s.ensureTenantLocked(m.ID)
		tenant.times.include(m.TimeRange())
		for _, table := range m.Tables() {
			tenant.tables.put(&table)
		}
	}
	return s
}

func (s *Summary) ensureTenantLocked(t series.Tenant) *tenantSummary {
	if s.tenants[t] == nil {
		s.tenants[t] = &tenantSummary{}
		s.tenants[t].times.reset()
	}
	return s.tenants[t]
}

// Add includes a WAL frame. Adding it again changes nothing. As in Origin.Place, written gets its times before Covered reports it.
//
// Samples are not matched with their series. They count as writes to every metric, and add no histogram or start time columns
// to a table.
func (s *Summary) Add(frame []byte, written func(series.Tenant, *BatchTimes)) error {
	h, payload := ParseFrame(frame)
	dec := record.NewDecoder(promlabels.NewSymbolTable(), silent)
	s.mu.Lock()
	defer s.mu.Unlock()
	err := splitPayload(payload, func(t series.Tenant, rec []byte) error {
		if len(rec) > 0 && rec[0] == typeMetadata {
			return nil
		}
		tenant := s.ensureTenantLocked(t)
		if isDefinition(&dec, rec) {
			return tenant.addTables(&dec, t, rec)
		}
		const allMetrics = math.MaxUint64
		var times BatchTimes
		err := eachTimestamp(&dec, rec, func(at int64) {
			tenant.times.include(at, at)
			times.Add(allMetrics, at)
		})
		written(t, &times)
		return err
	})
	if err != nil {
		return fmt.Errorf("decode WAL record: %w", err)
	}
	if h.Number == s.frames[h.Origin]+1 {
		s.frames[h.Origin] = h.Number
	}
	return nil
}

func (s *tenantSummary) addTables(dec *record.Decoder, t series.Tenant, rec []byte) (err error) {
	if rec[0] == typeCompressed {
		if rec, err = expand(nil, rec); err != nil {
			return err
		}
	}
	defined, err := dec.Series(rec, nil)
	added := newNames{}
	for _, d := range defined {
		s.tables.look(d.Labels, added)
	}
	s.tables.add(t, added)
	return err
}

// eachTimestamp calls fn for each sample of a record.
func eachTimestamp(dec *record.Decoder, rec []byte, fn func(int64)) error {
	switch typ := dec.Type(rec); typ {
	case record.Samples, record.SamplesV2:
		list, err := decodeFloats(dec, rec, nil, &share{})
		for _, sample := range list {
			fn(sample.T)
		}
		return err
	case record.HistogramSamples, record.CustomBucketsHistogramSamples, record.HistogramSamplesV2:
		list, err := dec.HistogramSamples(rec, nil)
		for _, sample := range list {
			fn(sample.T)
		}
		return err
	case record.FloatHistogramSamples, record.CustomBucketsFloatHistogramSamples, record.FloatHistogramSamplesV2:
		list, err := dec.FloatHistogramSamples(rec, nil)
		for _, sample := range list {
			fn(sample.T)
		}
		return err
	case record.Exemplars:
		return nil
	default:
		return fmt.Errorf("unknown record type %v", typ)
	}
}

// Covered returns the number up to which the summary includes all frames of an origin.
func (s *Summary) Covered(origin uint64) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.frames[origin]
}

// Tenants returns the tenants that have series in the generation.
func (s *Summary) Tenants() []series.Tenant {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.tenants))
}

// Tables returns a tenant's tables, sorted by metric. The caller must not modify them.
func (s *Summary) Tables(t series.Tenant) []manifest.Table {
	s.mu.Lock()
	defer s.mu.Unlock()
	if tenant := s.tenants[t]; tenant != nil {
		return tenant.tables.all()
	}
	return nil
}

// Blocks reports whether the generation may have data that a tenant's read needs. times is the range of the tenant's samples.
func (s *Summary) Blocks(t series.Tenant, need Need) (times series.TimeRange, blocks bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	tenant := s.tenants[t]
	if tenant == nil {
		return times, false
	}
	times = series.TimeRange{MinT: tenant.times.minT.Load(), MaxT: tenant.times.maxT.Load()}
	overlaps := max(times.MinT, need.minT) <= min(times.MaxT, need.maxT)
	return times, need.everything || overlaps
}

// Need is the part of a tenant's unflushed data that a read depends on.
type Need struct {
	minT, maxT int64
	everything bool
}

// NeedSamples is for reads of the samples, series or labels in a time range.
func NeedSamples(minT, maxT int64) Need { return Need{minT: minT, maxT: maxT} }

// NeedEverything is for reads without a time range, and for exemplars, whose times a Summary does not have.
func NeedEverything() Need { return Need{everything: true} }

// NeedNames is for reads of tenants and tables, which a Summary has.
func NeedNames() Need { return NeedSamples(math.MaxInt64, math.MinInt64) }
