package backup

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage"
	"herringbone/storage/block"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Part selects series of one tenant in a restore point.
type Part struct {
	Tenant     series.Tenant
	Selectors  [][]*labels.Matcher // A series is selected if it matches any of them.
	MinT, MaxT int64
	// OnlyTenant fails the read if the restore point has data of other tenants.
	OnlyTenant bool
}

// ErrSeveralTenants is returned for a Part with OnlyTenant.
var ErrSeveralTenants = errors.New("the restore point contains other tenants")

// PartWriter receives the data of a Part, one day at a time.
type PartWriter interface {
	WriteSamples(context.Context, series.Set) error
	WriteExemplars(context.Context, []series.ExemplarSeries) error
}

// ReadPart passes the raw samples and exemplars of a part to w. No query limits apply. It first copies
// the files that it needs to a temporary directory under scratch, so w receives nothing if any of them
// is damaged. It returns the days on which some selected series have only downsampled data left.
func (s *Snapshot) ReadPart(ctx context.Context, p Part, scratch string, w PartWriter) (downsampled []time.Time, err error) {
	err = s.inTemporaryStore(scratch, func(st *stage) error {
		pick := func(c *manifest.Snapshot) map[string]bool {
			names := map[string]bool{}
			for _, f := range p.files(c) {
				names[f.Name] = true
			}
			return names
		}
		transfer := func(ctx context.Context, f catalog.ExportedFile) error {
			return CopyFile(ctx, s.from, st.objects, f, nil)
		}
		return st.run(ctx, pick, transfer, func(store *storage.Store, c *catalog.Catalog) error {
			if p.OnlyTenant && slices.ContainsFunc(c.Snapshot().Tenants(), func(t series.Tenant) bool { return t != p.Tenant }) {
				return ErrSeveralTenants
			}
			if err := s.dropUnreadable(ctx, p, st, c); err != nil {
				return err
			}
			if err := s.listRuleGroups(ctx, p.Tenant, c); err != nil {
				return err
			}
			for _, day := range p.days(c.Snapshot()) {
				partial, err := p.readDay(ctx, store, day, w)
				if err != nil {
					return err
				}
				if partial {
					downsampled = append(downsampled, time.UnixMilli(day*series.DayMillis).UTC())
				}
			}
			return nil
		})
	})
	return downsampled, err
}

func (s *Snapshot) listRuleGroups(ctx context.Context, t series.Tenant, c *catalog.Catalog) error {
	groups, _, err := c.RuleGroups(ctx, catalog.RuleGroupsVersion{})
	for _, g := range groups {
		if g.Tenant == t {
			s.RuleGroups = append(s.RuleGroups, g.Namespace+"/"+g.Name)
		}
	}
	return err
}

// dropUnreadable removes files that could not be copied from the temporary catalog, so that the others
// can be read. Unless damage is to be skipped, such files are an error.
func (s *Snapshot) dropUnreadable(ctx context.Context, p Part, st *stage, c *catalog.Catalog) error {
	if !s.skipDamaged {
		all := damage{found: s.Findings()}
		return all.err()
	}
	existing, err := list(ctx, st.objects, "")
	if err != nil {
		return err
	}
	edit := manifest.Edit{Token: "restore/unreadable"}
	for id, f := range p.files(c.Snapshot()) {
		if _, ok := existing[f.Name]; !ok {
			edit.Remove = append(edit.Remove, id)
		}
	}
	_, err = c.Commit(ctx, edit)
	return err
}

// files returns, by ID, the files that may hold data of the part which exists nowhere else.
func (p *Part) files(c *manifest.Snapshot) map[string]*manifest.File {
	files := map[string]*manifest.File{}
	for _, kind := range c.Kinds(p.Tenant) {
		for _, matchers := range p.Selectors {
			for _, f := range c.Files(p.Tenant, kind, p.MinT, p.MaxT, matchers...) {
				if kind.Resolution() == 0 || f.SamplesDropped {
					files[f.ID] = f
				}
			}
		}
	}
	return files
}

func (p *Part) days(c *manifest.Snapshot) []int64 {
	days := map[int64]bool{}
	for _, f := range p.files(c) {
		for day := series.Day(max(f.MinT, p.MinT)); day <= series.Day(min(f.MaxT, p.MaxT)); day++ {
			days[day] = true
		}
	}
	return slices.Sorted(maps.Keys(days))
}

func (p *Part) readDay(ctx context.Context, store *storage.Store, day int64, w PartWriter) (downsampled bool, err error) {
	minT, maxT := max(p.MinT, day*series.DayMillis), min(p.MaxT, (day+1)*series.DayMillis-1)
	for i, matchers := range p.Selectors {
		q := series.Query{Matchers: matchers, MinT: minT, MaxT: maxT}
		resolutions, err := store.Resolutions(ctx, p.Tenant, q)
		if err != nil {
			return false, err
		}
		for _, r := range resolutions {
			downsampled = downsampled || r.SamplesDropped
		}
		set, err := store.Select(ctx, p.Tenant, q)
		if err != nil {
			return false, err
		}
		if err := errors.Join(w.WriteSamples(ctx, exceptSet{set, p.Selectors[:i]}), set.Close()); err != nil {
			return false, err
		}
	}
	const batchBytes = 8 << 20
	q := block.ExemplarQuery{MinT: minT, MaxT: maxT, Selectors: p.Selectors}
	return downsampled, store.SelectExemplarBatches(ctx, p.Tenant, q, batchBytes, func(batch []series.ExemplarSeries) error {
		return w.WriteExemplars(ctx, batch)
	})
}

// exceptSet skips the series that an earlier selector has already returned.
type exceptSet struct {
	series.Set
	earlier [][]*labels.Matcher
}

func (s exceptSet) Next() bool {
	for s.Set.Next() {
		if !slices.ContainsFunc(s.earlier, func(m []*labels.Matcher) bool { return series.Matches(s.At().Labels(), m) }) {
			return true
		}
	}
	return false
}
