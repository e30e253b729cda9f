package queryable

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/aggregate"
	"herringbone/storage/budget"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// Reads over several tenants are as Mimir has them: each series gets a label with its tenant, by which one
// can select and group. A label of that name that it had before gets another name.
const (
	tenantLabel   = "__tenant_id__"
	originalLabel = "original_" + tenantLabel
)

// Tenants reads a set of tenants from sources that serve one tenant at a time. Results for a single tenant are unchanged.
type Tenants struct {
	Of         series.Source
	Aggregates aggregate.Source // nil: there are none.
	Exemplars  series.ExemplarSource
	Metadatas  series.MetadataSource
	Changes    series.Changes
}

// share is a question to one of several tenants.
type share struct {
	tenant   series.Tenant
	matchers []*labels.Matcher
}

// shares returns the tenants whose label the matchers allow, with the matchers that are about their series.
func shares(t series.TenantSet, matchers []*labels.Matcher) []share {
	var list []share
	for _, one := range t {
		s, asked := share{tenant: one}, true
		for _, m := range matchers {
			switch m.Name {
			case tenantLabel:
				asked = asked && m.Matches(string(one))
			case originalLabel:
				own := *m
				own.Name = tenantLabel
				s.matchers = append(s.matchers, &own)
			default:
				s.matchers = append(s.matchers, m)
			}
		}
		if asked {
			list = append(list, s)
		}
	}
	return list
}

// Select extends series.Source to a set of tenants.
func (x Tenants) Select(ctx context.Context, t series.TenantSet, q series.Query) (series.Set, error) {
	if len(t) == 1 {
		return x.Of.Select(ctx, t[0], q)
	}
	all := &tenantSets[series.Series]{}
	for _, s := range shares(t, q.Matchers) {
		q.Matchers = s.matchers
		set, err := x.Of.Select(ctx, s.tenant, q)
		if err != nil {
			return nil, errors.Join(err, all.Close())
		}
		all.add(s.tenant, set)
	}
	if !q.Unsorted {
		all.sort()
	}
	return seriesOfTenants{all}, nil
}

// SelectAggregates extends aggregate.Source to a set of tenants.
func (x Tenants) SelectAggregates(ctx context.Context, t series.TenantSet, q aggregate.Query) (aggregate.Set, error) {
	if len(t) == 1 {
		return x.Aggregates.SelectAggregates(ctx, t[0], q)
	}
	all := &tenantSets[aggregate.Series]{}
	for _, s := range shares(t, q.Matchers) {
		q.Matchers = s.matchers
		set, err := x.Aggregates.SelectAggregates(ctx, s.tenant, q)
		if err != nil {
			return nil, errors.Join(err, all.Close())
		}
		all.add(s.tenant, set)
	}
	if !q.Unsorted {
		all.sort()
	}
	return aggregatesOfTenants{all}, nil
}

// Resolutions extends aggregate.Source to a set of tenants: several tenants are like one with a rule for each of them.
func (x Tenants) Resolutions(ctx context.Context, t series.TenantSet, q series.Query) ([]aggregate.Resolution, error) {
	if len(t) == 1 {
		return x.Aggregates.Resolutions(ctx, t[0], q)
	}
	var all []aggregate.Resolution
	for _, s := range shares(t, q.Matchers) {
		q.Matchers = s.matchers
		found, err := x.Aggregates.Resolutions(ctx, s.tenant, q)
		if err != nil {
			return nil, err
		}
		all = restrict.MergeResolutions(all, found)
	}
	return all, nil
}

// LabelNames extends series.Source to a set of tenants.
func (x Tenants) LabelNames(ctx context.Context, t series.TenantSet, q series.Query) ([]string, error) {
	if len(t) == 1 {
		return x.Of.LabelNames(ctx, t[0], q)
	}
	names, err := x.strings(t, q, func(one series.Tenant, q series.Query) ([]string, error) { return x.Of.LabelNames(ctx, one, q) })
	if i := slices.Index(names, tenantLabel); i >= 0 {
		names[i] = originalLabel
	}
	if len(names) > 0 {
		names = append(names, tenantLabel)
		slices.Sort(names)
	}
	return names, err
}

// LabelValues extends series.Source to a set of tenants.
func (x Tenants) LabelValues(ctx context.Context, t series.TenantSet, name string, q series.Query) ([]string, error) {
	switch {
	case len(t) == 1:
		return x.Of.LabelValues(ctx, t[0], name, q)
	case name == tenantLabel:
		var names []string
		for _, s := range shares(t, q.Matchers) {
			names = append(names, string(s.tenant))
		}
		return names, nil
	case name == originalLabel:
		name = tenantLabel
	}
	return x.strings(t, q, func(one series.Tenant, q series.Query) ([]string, error) { return x.Of.LabelValues(ctx, one, name, q) })
}

func (x Tenants) strings(t series.TenantSet, q series.Query, ask func(series.Tenant, series.Query) ([]string, error)) ([]string, error) {
	var all []string
	for _, s := range shares(t, q.Matchers) {
		q.Matchers = s.matchers
		found, err := ask(s.tenant, q)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	slices.Sort(all)
	return slices.Compact(all), nil
}

// SelectExemplars extends series.ExemplarSource to a set of tenants.
func (x Tenants) SelectExemplars(ctx context.Context, t series.TenantSet, minT, maxT int64, sets ...[]*labels.Matcher) ([]series.ExemplarSeries, error) {
	if len(t) == 1 {
		return x.Exemplars.SelectExemplars(ctx, t[0], minT, maxT, sets...)
	}
	var all []series.ExemplarSeries
	for _, one := range t {
		var own [][]*labels.Matcher
		for _, matchers := range sets {
			for _, s := range shares(series.TenantSet{one}, matchers) {
				own = append(own, s.matchers)
			}
		}
		if len(own) == 0 {
			continue
		}
		found, err := x.Exemplars.SelectExemplars(ctx, one, minT, maxT, own...)
		if err != nil {
			return nil, err
		}
		for _, s := range found {
			s.Labels = withTenant(s.Labels, one)
			all = append(all, s)
		}
	}
	slices.SortFunc(all, func(a, b series.ExemplarSeries) int { return labels.Compare(a.Labels, b.Labels) })
	return all, nil
}

// Metadata extends series.MetadataSource to a set of tenants.
func (x Tenants) Metadata(ctx context.Context, t series.TenantSet, metric string, limit int) ([]series.Metadata, error) {
	const entryBytes = 128 // In addition to its strings.
	if len(t) > 1 {
		limit = 0 // Each tenant could choose other metrics, which would then lack the entries of the rest.
	}
	var all []series.Metadata
	seen := map[series.Metadata]bool{}
	for i, one := range t {
		found, err := x.Metadatas.Metadata(ctx, one, metric, limit)
		if err != nil {
			return nil, err
		}
		all = slices.Grow(all, len(found))
		var size int64
		for _, m := range found {
			if seen[m] {
				continue
			}
			if i < len(t)-1 { // Only a later tenant can repeat it.
				seen[m] = true
			}
			all = append(all, m)
			size += entryBytes + int64(len(m.Metric)+len(m.Help))
		}
		if err := budget.Reserve(ctx, size); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// VersionOf extends series.Changes to a set of tenants: the versions of several tenants are one text.
func (x Tenants) VersionOf(ctx context.Context, t series.TenantSet) (series.Version, error) {
	if len(t) == 1 {
		return x.Changes.VersionOf(ctx, t[0])
	}
	var each []series.Version
	for _, one := range t {
		v, err := x.Changes.VersionOf(ctx, one)
		if err != nil {
			return series.Version{}, err
		}
		each = append(each, v)
	}
	return joinVersions(each)
}

func joinVersions(each []series.Version) (series.Version, error) {
	text, err := json.Marshal(each)
	if err != nil {
		return series.Version{}, fmt.Errorf("encode tenant versions: %w", err)
	}
	return series.Version{Others: string(text)}, nil
}

// ChangedSince extends series.Changes to a set of tenants. since must be a version of the same set.
func (x Tenants) ChangedSince(ctx context.Context, t series.TenantSet, since series.Version, reads ...series.Query) (series.Version, [][]series.TimeRange, error) {
	if len(t) == 1 {
		return x.Changes.ChangedSince(ctx, t[0], since, reads...)
	}
	var each []series.Version
	if err := json.Unmarshal([]byte(since.Others), &each); err != nil || len(each) != len(t) {
		return series.Version{}, nil, errors.New("the version belongs to other tenants")
	}
	changed := make([][]series.TimeRange, len(reads))
	for i, one := range t {
		own, positions := readsOf(one, reads)
		now, ranges, err := x.Changes.ChangedSince(ctx, one, each[i], own...)
		if err != nil {
			return series.Version{}, nil, err
		}
		each[i] = now
		for k, at := range positions {
			changed[at] = series.Union(append(changed[at], ranges[k]...))
		}
	}
	now, err := joinVersions(each)
	return now, changed, err
}

// readsOf returns the reads that select one tenant of a set, and their positions in the list.
func readsOf(t series.Tenant, reads []series.Query) (own []series.Query, positions []int) {
	for i, q := range reads {
		for _, s := range shares(series.TenantSet{t}, q.Matchers) {
			q.Matchers = s.matchers
			own, positions = append(own, q), append(positions, i)
		}
	}
	return own, positions
}

// withTenant returns the labels with one for the tenant.
func withTenant(ls labels.Labels, t series.Tenant) labels.Labels {
	b := labels.NewBuilder(ls)
	if before := ls.Get(tenantLabel); before != "" {
		b.Set(originalLabel, before)
	}
	return b.Set(tenantLabel, string(t)).Labels()
}

// labelled is what series.Series and aggregate.Series have in common.
type labelled interface{ Labels() labels.Labels }

// tenantSet is a series.Set or an aggregate.Set.
type tenantSet[S labelled] interface {
	Next() bool
	At() S
	Err() error
	Close() error
}

// tenantSets are the sets of several tenants, one after the other. The method At is that of the types below.
type tenantSets[S labelled] struct {
	sets    []tenantSet[S]
	tenants []series.Tenant
	at      int // Of sets.

	sorted  []found[S] // All that there are, if they were to be sorted.
	ordered bool
	current found[S]
	err     error
}

// found is a series with the labels that it gets.
type found[S labelled] struct {
	series S
	labels labels.Labels
}

func (f found[S]) Labels() labels.Labels { return f.labels }

func (a *tenantSets[S]) add(t series.Tenant, set tenantSet[S]) {
	a.sets, a.tenants = append(a.sets, set), append(a.tenants, t)
}

// sort reads all series: with another label their order may be another one.
func (a *tenantSets[S]) sort() {
	var all []found[S]
	for a.Next() {
		all = append(all, a.current)
	}
	slices.SortFunc(all, func(x, y found[S]) int { return series.Compare(x.labels, y.labels) })
	a.sorted, a.ordered = all, true
}

// Next implements series.Set.
func (a *tenantSets[S]) Next() bool {
	if a.ordered {
		if len(a.sorted) == 0 || a.err != nil {
			return false
		}
		a.current, a.sorted = a.sorted[0], a.sorted[1:]
		return true
	}
	for ; a.at < len(a.sets); a.at++ {
		if set := a.sets[a.at]; set.Next() {
			s := set.At()
			a.current = found[S]{s, withTenant(s.Labels(), a.tenants[a.at])}
			return true
		} else if a.err = set.Err(); a.err != nil {
			return false
		}
	}
	return false
}

// Err implements series.Set.
func (a *tenantSets[S]) Err() error { return a.err }

// Close implements series.Set.
func (a *tenantSets[S]) Close() error {
	var err error
	for _, set := range a.sets {
		err = errors.Join(err, set.Close())
	}
	return err
}

type seriesOfTenants struct{ *tenantSets[series.Series] }

func (s seriesOfTenants) At() series.Series { return tenantSeries{s.current} }

type tenantSeries struct{ found[series.Series] }

func (s tenantSeries) Read(dst *series.Samples) error { return s.series.Read(dst) }

func (s tenantSeries) Parts(size int64) []series.Part { return series.Parts(s.series, size) }

type aggregatesOfTenants struct{ *tenantSets[aggregate.Series] }

func (s aggregatesOfTenants) At() aggregate.Series { return tenantAggregates{s.current} }

type tenantAggregates struct{ found[aggregate.Series] }

func (s tenantAggregates) Read(samples *series.Samples, buckets *aggregate.Buckets) error {
	return s.series.Read(samples, buckets)
}
