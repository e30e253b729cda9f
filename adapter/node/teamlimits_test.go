package node

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
	"golang.org/x/sys/unix"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/storage/limits"
	"herringbone/storage/series"
)

func TestSeriesLimitPerTeam(t *testing.T) {
	t.Parallel()
	cfg := config.Default()
	cfg.Tenants.Mode, cfg.SelfMonitoring.Enabled = "token", false
	n := runNodeWith(t, cfg)
	x := teams{node: n, t: t, root: n.routes.handler()}
	operator, err := access.IssueOperatorToken(t.Context(), n.dir.Catalog, "operator")
	x.check(err)
	whole := x.token("default")
	contains := func(got string, want ...string) {
		t.Helper()
		for _, text := range want {
			if !strings.Contains(got, text) {
				t.Errorf("%.2000s\nlacks %s", got, text)
			}
		}
	}
	set := func(block string, applied func(limits.TeamLimits) bool) {
		x.ok(operator.Text, "PATCH /api/v1/admin/tenants/default", `{"settings": {"limits": {"active_series_per_team": `+block+`}}}`)
		waitUntil(t, func() bool { return applied(n.limits.TeamLimits("default")) })
	}
	write := func(lines ...string) string {
		return x.call(whole, "POST /write", strings.Join(lines, " value=1\n")+" value=1")
	}
	const list = "GET /api/v1/cardinality/teams"

	x.status("without a limit", write("m,ns=shop,id=1", "m,ns=shop,id=2", "m,id=1"), "204")
	contains(x.ok(whole, list, ""), `{"label":"","teamCount":0,"maxTeams":0,"teams":[]}`)

	set(`{"label": "ns", "default": 2, "overrides": {"billing": 8}, "max_teams": 2}`, func(l limits.TeamLimits) bool { return l.Label == "ns" })
	contains(write("m,ns=shop,id=3", "m,ns=shop,id=1", "m,ns=billing,id=1", "m,ns=billing,id=2"), "400 ", `2 active series for team ns=\"shop\"`)
	contains(write("m,ns=new"), "400 ", "max_teams")
	shop := `{"value":"shop","activeSeries":2,"limit":2}`
	contains(x.ok(whole, list, ""),
		`"teamCount":3,"maxTeams":2,"teams":[`+shop+`,{"value":"","activeSeries":1,"limit":2},{"value":"billing","activeSeries":2,"limit":8}]`)

	// The second selector matches a part of every team.
	restricted := x.token("default", `{ns=~"sh.*"}`, `{id="1"}`)
	contains(x.ok(restricted, list, ""), `"teamCount":1,"maxTeams":2,"teams":[`+shop+`]`)
	x.status("metrics", x.call(restricted, "GET /metrics", ""), "403")
	contains(x.ok(operator.Text, "GET /metrics", ""),
		`herringbone_team_limit_used_ratio{team="billing",tenant="default"} 0.25`,
		`herringbone_tenant_limit_used_ratio{limit="active_series_per_team",tenant="default"} 1`+"\n",
		`herringbone_tenant_limit_used_ratio{limit="active_series_per_team.max_teams",tenant="default"} 1.5`,
		`herringbone_tenant_limit_refused_total{limit="active_series_per_team",tenant="default"} 1`,
		`herringbone_tenant_limit_refused_total{limit="active_series_per_team.max_teams",tenant="default"} 1`)
	families, err := selfMetrics{n.gatherer, n.auth}.Gather()
	x.check(err)
	if strings.Contains(fmt.Sprint(families), "billing") {
		t.Error("self-monitoring stores the name of a team")
	}

	// This removes all samples of the series, but does not free its place.
	const remove = `POST /api/v1/admin/tsdb/delete_series?match[]={ns="shop",id="2"}`
	x.ok(whole, fmt.Sprint(remove, "&start=", time.Now().Add(-time.Duration(cfg.Storage.SeriesIdle)/2).Unix()), "")
	x.status("after a delete with a time range", write("m,ns=shop,id=3"), "400")
	contains(x.ok(whole, list, ""), shop)
	contains(x.ok(whole, list+`?selector={ns="shop"}`, ""), `"teams":[`+shop+`]`)

	x.ok(whole, remove, "")
	contains(x.ok(whole, list, ""), `{"value":"shop","activeSeries":1,"limit":2}`)
	x.status("after a delete", write("m,ns=shop,id=3"), "204")

	set(`{"label": "id", "max_teams": 100}`, func(l limits.TeamLimits) bool { return l.Label == "id" })
	x.status("by another label", write("m,ns=shop,id=4"), "204")
	contains(write("other,id=1"), "400 ", `team id=\"1\"`)

	alert := &series.Batch{
		Origin:  series.OriginRule,
		Entries: []series.Entry{{Key: series.AppendKey(nil, labels.FromStrings("__name__", "ALERTS", "id", "1")), Samples: 1}},
		Samples: []series.Sample{{T: time.Now().UnixMilli(), V: 1}},
	}
	if w, err := n.pipeline.Append(t.Context(), "default", alert); err != nil || w.Samples != 1 {
		t.Errorf("rule output of a full team: %+v, %v", w, err)
	}
}

// BenchmarkTeamLimit writes the same requests to a tenant with a limit per team and to one without limits, in random order,
// and compares the CPU time of the process. Consecutive series belong to different teams, which is the worst case.
func BenchmarkTeamLimit(b *testing.B) {
	const seriesPerRequest, teamCount = 500, 100
	for _, churn := range []int{0, 10, 100} {
		b.Run(fmt.Sprintf("new=%d%%", churn), func(b *testing.B) {
			n := tenantNode(b)
			limited := &limits.Limits{Teams: limits.TeamLimits{Label: "namespace", Default: 1 << 30, Overrides: map[string]int64{"team-1": 1 << 31}, MaxTeams: 10_000}}
			n.tenantLimits.Store(&tenantLimits{defaults: &limits.Limits{}, overrides: map[series.Tenant]*limits.Limits{"a": limited}})
			handler, rng := n.routes.handler(), rand.New(rand.NewPCG(1, 1))
			start, tenants := time.Now().Add(-time.Minute).UnixMilli(), []string{"a", "b"}
			var ratios []float64
			total := map[string]time.Duration{}
			for round := int64(0); b.Loop(); round++ {
				var request prompb.WriteRequest
				for i := range seriesPerRequest {
					pod := fmt.Sprint("pod-", i)
					if i%100 < churn {
						pod += fmt.Sprint("-", round)
					}
					ls := labels.FromStrings("__name__", fmt.Sprint("metric_", i%50), "cluster", "production", "container", "app",
						"instance", fmt.Sprint("node-", i%100), "job", "kubelet", "namespace", fmt.Sprint("team-", i%teamCount), "pod", pod)
					request.Timeseries = append(request.Timeseries, prompb.TimeSeries{
						Labels: prompb.FromLabels(ls, nil), Samples: []prompb.Sample{{Timestamp: start + round, Value: rng.Float64()}},
					})
				}
				encoded, err := request.Marshal()
				if err != nil {
					b.Fatal(err)
				}
				body, used := snappy.Encode(nil, encoded), map[string]time.Duration{}
				rng.Shuffle(2, func(i, j int) { tenants[i], tenants[j] = tenants[j], tenants[i] })
				for _, tenant := range tenants {
					before := processCPU(b)
					if w := send(handler, http.MethodPost, "/api/v1/write", tenant, body); w.Code != http.StatusNoContent {
						b.Fatal(w.Code, w.Body)
					}
					used[tenant] = processCPU(b) - before
					total[tenant] += used[tenant]
				}
				ratios = append(ratios, float64(used["a"])/float64(used["b"]))
			}
			slices.Sort(ratios)
			b.ReportMetric(100*(ratios[len(ratios)/2]-1), "median-overhead-%")
			b.ReportMetric(100*(float64(total["a"])/float64(total["b"])-1), "total-overhead-%")
			b.ReportMetric(float64(total["b"])/float64(len(ratios)*seriesPerRequest), "unlimited-cpu-ns/sample")
		})
	}
}

func processCPU(b *testing.B) time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &now); err != nil {
		b.Fatal(err)
	}
	return time.Duration(now.Nano())
}
