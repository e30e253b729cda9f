package sqlrows

import (
	"context"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql"
	"herringbone/storage/manifest"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// Of the job shop, the first two days are dropped and 48 samples are left. All 24 samples of the job web are raw.
func TestRawTableFailsWhereSamplesWereDropped(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	shop := jobSeries("shop", "a")
	r.writeEvery(shop, 0, 2*day, hour)
	r.downsample(0, hour, true)
	r.downsample(1, hour, true)
	r.writeEvery(jobSeries("web", "a"), 0, day, hour)
	r.flush()
	r.writeEvery(shop, 2*day, 4*day, hour)
	const keptFrom = "2026-01-02T23:00:00.001Z"
	for range 2 { // In memory, and then in files.
		for _, statement := range []string{
			"SELECT sum(value) FROM c",
			"SELECT count(*) FROM c WHERE time::date = '2026-01-01'",
			"SELECT count(*) FROM c WHERE epoch(time) % 7 = 0",
			"FROM c ORDER BY time",
			"FROM c ORDER BY time LIMIT 1",
			"FROM c ORDER BY time DESC LIMIT 49",
			"FROM c WHERE time < '2026-01-02' ORDER BY time DESC LIMIT 1",
			"FROM c ORDER BY value DESC LIMIT 1",
			"FROM c LIMIT 73",
			"FROM c LIMIT 10 OFFSET 70",
			"SELECT count(*) FROM (FROM c LIMIT 73)",
			"SELECT min(time) FROM c",
			"SELECT job, max(time) FROM c GROUP BY job",
		} {
			r.expectRefusal(sql.Request{SQL: statement}, `"c"`, "WHERE time >= '"+keptFrom+"'", `"c@1h"`, "promql()")
		}
		r.expectRefusal(sql.Request{SQL: "SELECT count(*) FROM samples"}, keptFrom)
		r.expectRefusal(sql.Request{SQL: "SELECT count(*) FROM c", Filter: r.filter(`{job="web"}`, `{job=~"s.*",Zone="a"}`)}, keptFrom)
		for statement, want := range map[string]string{
			"SELECT count(*) FROM c WHERE time >= '" + keptFrom + "'":     "48",
			"SELECT count(*) FROM c WHERE job LIKE 'w%'":                  "24",
			"SELECT value FROM c ORDER BY time DESC LIMIT 2":              "47 46",
			"SELECT count(*) FROM (FROM c ORDER BY time DESC LIMIT 48)":   "48",
			"SELECT job FROM c WHERE job = 'shop' LIMIT 1":                "shop",
			"SELECT count(*) FROM (FROM c LIMIT 72)":                      "72",
			"SELECT last(value, time) FROM c":                             "47",
			"SELECT value FROM c WHERE job = 'web' ORDER BY time LIMIT 1": "0",
			"FROM c LIMIT 0": "",
		} {
			r.expect(sql.Request{SQL: statement}, want)
		}
		for _, filter := range []restrict.Filter{r.filter(`{job="web"}`), r.filter(`{job="web"}`, `{Zone="b"}`)} {
			r.expect(sql.Request{SQL: "SELECT count(*) FROM c", Filter: filter}, "24")
		}
		r.flush()
	}
	r.hide(manifest.Tombstone{Matchers: []*labels.Matcher{matcher(labels.MatchEqual, "job", "shop")}, MinT: start, MaxT: start + 2*day - 1})
	r.expect(sql.Request{SQL: "SELECT count(*) FROM c"}, "72")
}

// droppingStore drops samples just before they are read by index.
type droppingStore struct {
	sql.Store
	drop func()
}

func (s droppingStore) Select(ctx context.Context, t series.Tenant, q series.Query) (series.Set, error) {
	s.drop()
	return s.Store.Select(ctx, t, q)
}

func TestRawTableNoticesSamplesDroppedWhileItIsRead(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(r *rig, o *sql.EngineOptions) {
		o.Store = droppingStore{o.Store, func() { r.downsample(0, hour, true) }}
	})
	r.writeEvery(jobSeries("shop", "a"), 0, 2*day, hour)
	r.flush()
	r.expectRefusal(sql.Request{SQL: "SELECT count(*) FROM c"}, "dropped raw samples")
}
