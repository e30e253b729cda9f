package storage

import (
	"bytes"
	"errors"
	"maps"
	"math"
	"testing"
	"time"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
	"herringbone/storage/shardrpc"
)

func TestCountTeamsAcrossShards(t *testing.T) {
	stores := apart(t, newRig(t, func(*Options) {}), 2)
	for i, name := range []string{"a", "b", "c", "self"} {
		b := floats(name, 1) // A live series counts, however old its samples are.
		b.Entries[0].Key = series.AppendKeyLabel(b.Entries[0].Key, "team", "shop")
		if name == "self" {
			b.Origin = series.OriginSelf
		}
		if _, err := stores[i%2].Append(t.Context(), tenant, b); err != nil {
			t.Fatal(err)
		}
	}
	named := func(pattern string) []*promlabels.Matcher {
		return []*promlabels.Matcher{promlabels.MustNewMatcher(promlabels.MatchRegexp, promlabels.MetricName, pattern)}
	}
	all := [][]*promlabels.Matcher{named(".*")}
	for i, s := range stores {
		for want, selectors := range map[int][][]*promlabels.Matcher{3: all, 2: {named("a|b"), named("b|self")}} {
			if got, err := s.CountTeams(t.Context(), tenant, "team", selectors); err != nil || !maps.Equal(got, map[string]int{"shop": want}) {
				t.Errorf("node %d, %v: got %v, %v, want %d", i, selectors, got, err, want)
			}
		}
	}
	reader := stores[2]
	reader.shards.Shards = func(series.Tenant) []shardrpc.Shard { return nil }
	if _, err := reader.CountTeams(t.Context(), tenant, "team", all); !errors.Is(err, series.ErrInvalid) {
		t.Errorf("without a cluster: got %v", err)
	}
}

func TestCountTeamsFindsSeriesThatOnlyFilesHave(t *testing.T) {
	t.Parallel()
	const now = 100 * series.DayMillis
	ofShop := func(name string, at int64) *series.Batch {
		b := floats(name, at)
		b.Entries[0].Key = series.AppendKeyLabel(b.Entries[0].Key, "team", "shop")
		return b
	}
	named := func(pattern string) []*promlabels.Matcher {
		return []*promlabels.Matcher{promlabels.MustNewMatcher(promlabels.MatchRegexp, promlabels.MetricName, pattern)}
	}
	r := newRig(t, func(o *Options) {
		o.Now = func() time.Time { return time.UnixMilli(now) }
		o.KeepsSeries = func(_ series.Tenant, key []byte) bool { return !bytes.Contains(key, []byte("elsewhere")) }
	})
	r.append(ofShop("idle", now-r.opts.SeriesIdle.Milliseconds()-1))
	for _, at := range []int64{now - 20, now - 10} {
		for _, name := range []string{"missed", "again", "deleted", "elsewhere", "self"} {
			r.append(ofShop(name, at))
		}
		r.flush()
	}
	r.delete(math.MinInt64, math.MaxInt64, named("deleted")...)
	r.close()
	r.open()
	self := ofShop("self", now)
	self.Origin = series.OriginSelf
	r.append(self)
	r.append(ofShop("again", now))
	r.append(ofShop("new", now))

	for want, selectors := range map[int][][]*promlabels.Matcher{
		3: {named(".*")},
		2: {named("missed|again"), named("again|self|missed")},
		1: {named("missed")},
	} {
		if got, err := r.store.CountTeams(t.Context(), tenant, "team", selectors); err != nil || !maps.Equal(got, map[string]int{"shop": want}) {
			t.Errorf("%v: got %v, %v, want %d", selectors, got, err, want)
		}
	}

	if err := r.store.RestoreActiveSeries(t.Context(), tenant, func([]byte) bool { return true }); err != nil {
		t.Fatal(err)
	}
	r.delete(math.MinInt64, math.MaxInt64, named("new")...)
	if r.store.gaps.omitSeriesOf(tenant) {
		t.Error("the counts need files although the index was restored")
	}
	active, err := r.store.Generation()
	if err = errors.Join(err, r.store.Follow(active+2)); err != nil {
		t.Fatal(err)
	}
	if !r.store.gaps.omitSeriesOf(tenant) {
		t.Error("the counts rely on the index although it has missed a generation")
	}
}
