package plan

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/oklog/ulid/v2"
	prommodel "github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Policies expire a row only if each of them does. There must be at least one.
type Policies []*Policy

// maxCombinations bounds the horizons that each further policy adds. Leaving one out only keeps rows longer.
const maxCombinations = 100

// Horizons returns horizons that together hide what all policies hide.
func (ps Policies) Horizons(t series.Tenant, now time.Time) []Horizon {
	hs := ps[0].Horizons(t, now)
	for _, p := range ps[1:] {
		others := p.Horizons(t, now)
		var kept, combined []Horizon
		for _, h := range hs {
			if slices.ContainsFunc(others, h.within) {
				kept = append(kept, h)
				continue
			}
			for _, other := range others {
				combined = append(combined, h.and(other))
			}
		}
		slices.SortStableFunc(combined, func(a, b Horizon) int {
			return cmp.Or(cmp.Compare(a.Keep, b.Keep), cmp.Compare(len(a.Matchers), len(b.Matchers)))
		})
		hs = kept
		for _, h := range combined {
			empty := h.Keep == 0 || slices.ContainsFunc(h.Except, h.Matchers.hasAll)
			if len(hs) < len(kept)+maxCombinations && !empty && !slices.ContainsFunc(hs, h.within) {
				hs = append(hs, h)
			}
		}
	}
	return hs
}

// Expiry is like Policy.Expiry. With several policies, no hidden row becomes visible.
func (ps Policies) Expiry(s *manifest.Snapshot, t series.Tenant, now time.Time, g Guard) Expiry {
	if len(ps) == 1 {
		return ps[0].Expiry(s, t, now, g)
	}
	live, superseded := ruleTombstones(s, t)
	e, hs, l := Expiry{base: s.Version(), lift: superseded, Remove: FilesOf(s, t)}, ps.Horizons(t, now), loss{tenant: t}
	for _, p := range ps {
		own := p.Horizons(t, now)
		e.Remove = slices.DeleteFunc(e.Remove, func(f *manifest.File) bool { return f.MaxT > expired(f, own) })
	}
	files := staying{s, t, idsOf(e.Remove)}
	for _, f := range FilesOf(s, t) {
		l.all += f.Size
		if files.removed[f.ID] {
			l.add(f, masked(f, hs, live))
		} else {
			l.addRuled(f, hs, live)
		}
	}
	if err := g.check(l); err != nil {
		return Expiry{Refused: err}
	}
	for _, h := range hs {
		e.advance(h, live[h.Rule], files, now)
	}
	return e
}

// advance replaces a horizon's tombstone, which may be nil, if it is outdated.
func (e *Expiry) advance(h Horizon, had *manifest.Tombstone, files staying, now time.Time) {
	if h.settled(files, had) {
		return
	}
	if had != nil {
		e.lift = append(e.lift, had.ID)
	}
	if h.expires(files, nil) {
		e.tombstones = append(e.tombstones, h.Tombstone(files.tenant, ulid.Make().String(), now))
	}
}

// and returns a horizon for the rows that both hide.
func (h Horizon) and(other Horizon) Horizon {
	if longer(other.Keep, h.Keep) {
		h.Keep, h.MaxT = other.Keep, other.MaxT
	}
	h.Matchers = slices.Concat(h.Matchers, slices.DeleteFunc(slices.Clone(other.Matchers), h.Matchers.has))
	h.Except = slices.Concat(h.Except, slices.DeleteFunc(slices.Clone(other.Except), h.excepts))
	if h.Rule = fmt.Sprintf("%s for %s", prommodel.Duration(h.Keep), h.Matchers); len(h.Except) > 0 {
		h.Rule += " except " + exceptText(h.Except)
	}
	return h
}

// within reports whether other provably expires all that h does.
func (h Horizon) within(other Horizon) bool {
	return !longer(other.Keep, h.Keep) && h.Matchers.hasAll(other.Matchers) &&
		!slices.ContainsFunc(other.Except, func(s []*labels.Matcher) bool { return !h.excepts(s) })
}

// NewlyExpiredUntil returns the latest time at which the next horizons may hide a row that the old ones do not.
func NewlyExpiredUntil(old, next []Horizon) int64 {
	until := int64(math.MinInt64)
	for _, h := range next {
		if !slices.ContainsFunc(old, h.within) {
			until = max(until, h.MaxT)
		}
	}
	return until
}

func (h Horizon) excepts(s []*labels.Matcher) bool {
	return slices.ContainsFunc(h.Except, Selector(s).hasAll)
}

func (s Selector) has(m *labels.Matcher) bool {
	return slices.ContainsFunc(s, func(own *labels.Matcher) bool {
		return own.Type == m.Type && own.Name == m.Name && own.Value == m.Value
	})
}

func (s Selector) hasAll(matchers []*labels.Matcher) bool {
	return !slices.ContainsFunc(matchers, func(m *labels.Matcher) bool { return !s.has(m) })
}
