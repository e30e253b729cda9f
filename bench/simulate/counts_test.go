package simulate

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"herringbone/bench/workload"
	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/promql"
	"herringbone/storage/catalog/catalogtest"
)

// What is only counted is answered from indexes where they prove it. Prometheus' engine, to
// which every sample is read, counts the same, whatever happened to the samples.
func TestCountsByIndexAreTrue(t *testing.T) {
	seed := seed.For(t)
	var proven int64
	for i := range uint64(tier.Size(1, 5, 15)) {
		w := &watched{t: t, seed: seed + i, rng: rand.New(rand.NewPCG(seed+i, 7)), dir: catalogtest.Dir(t)}
		w.open(newClock(watchedBegin))
		w.append(w.clock.now().Add(-40*time.Minute), 160, -1)
		var judges *countJudges
		for step := 0; step < 40 && !t.Failed(); step++ {
			if w.happen(); judges == nil || judges.of != w.node { // After a restart.
				judges = &countJudges{w.node, w.evaluator(true), w.evaluator(false)}
			}
			proven += w.compareCounts(judges)
		}
		w.close()
	}
	if proven < tier.Size[int64](5, 100, 100) {
		t.Errorf("%d series were counted without reading them: the test shows little", proven)
	}
}

// countJudges are the evaluators of one node.
type countJudges struct {
	of                 *node
	byIndex, bySamples http.Handler
}

// compareCounts asks questions of both evaluators. It returns how many series were
// counted by indexes.
func (w *watched) compareCounts(j *countJudges) (proven int64) {
	for range 6 {
		name := pick(w.rng, "gauge_a", "gauge_b", "a_total", "native", `{__name__=~"gauge_.|b_total"}`)
		selector := name + pick(w.rng, "", "", " offset 7m", " offset 40m")
		text := pick(w.rng, "count(%s)", "group(%s)", "absent(%s)", "count(gauge_a and on (host, disk) %s)", "count(gauge_b unless on (host, disk) %s)")
		at := w.clock.now().Add(-time.Duration(w.rng.IntN(5400)) * time.Second * time.Duration(w.rng.IntN(2)))
		form := url.Values{"time": {workload.UnixSeconds(at)}}
		path := "/api/v1/query?"
		if w.rng.IntN(2) == 0 {
			text = strings.Replace(text, "(", " by (host) (", 1)
			text = strings.Replace(text, "absent by (host)", "absent", 1)
			path, form = "/api/v1/query_range?", url.Values{"start": {workload.UnixSeconds(at.Add(-time.Hour))}, "end": {workload.UnixSeconds(at)}, "step": {pick(w.rng, "15", "61", "300")}}
		}
		form.Set("query", fmt.Sprintf(text, selector))
		got, want := ask(j.byIndex, path+form.Encode()), ask(j.bySamples, path+form.Encode())
		if got != want {
			w.t.Errorf("seed %d: %s%v\nby index   %s\nby samples %s\nafter\n%s", w.seed, path, form, got, want, strings.Join(w.done, "\n"))
			return proven
		}
		var e struct {
			Data struct {
				Totals struct {
					Series int64 `json:"series_by_index"`
				}
			}
		}
		if err := json.Unmarshal([]byte(ask(j.byIndex, "/api/v1/explain?"+form.Encode())), &e); err != nil {
			w.t.Error(err)
		}
		proven += e.Data.Totals.Series
	}
	return proven
}

// evaluator answers by columns, or by Prometheus' engine.
func (w *watched) evaluator(columnar bool) http.Handler {
	o := promql.DefaultOptions()
	o.Source, o.Aggregates, o.Changes, o.Columnar = w.store, w.store, w.store, columnar
	api, err := promql.New(o)
	if err != nil {
		w.t.Fatal(err)
	}
	return api.Handler()
}

func ask(h http.Handler, target string) string {
	res := httptest.NewRecorder()
	h.ServeHTTP(res, httptest.NewRequest(http.MethodGet, target, nil))
	return res.Body.String()
}
