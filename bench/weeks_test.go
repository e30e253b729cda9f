package main

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"herringbone/bench/workload"
	"herringbone/storage/series"
)

func TestDashboardRequests(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "dashboard.json")
	const dashboard = `{"panels": [
		{"targets": [{"expr": "rate(x{instance=\"$node\",job=\"${job}\",a=~\"$other$\"}[$__rate_interval])"}, {"refId": "empty"}]},
		{"type": "row", "panels": [{"targets": [{"expr": "max_over_time(y[$__range])", "instant": true}]}]}]}`
	if err := os.WriteFile(path, []byte(dashboard), 0o600); err != nil {
		t.Fatal(err)
	}
	d, err := readDashboard(path)
	if err != nil {
		t.Fatal(err)
	}
	const selector = `rate(x{instance="h",job="node",a=~"$other$"}`
	for span, want := range map[time.Duration][]string{
		3 * time.Hour:       {selector + "[1m])", "15", "max_over_time(y[3h])", ""},
		24 * time.Hour:      {selector + "[1m15s])", "60", "max_over_time(y[1d])", ""},
		14 * 24 * time.Hour: {selector + "[20m15s])", "1200", "max_over_time(y[2w])", ""},
	} {
		var got []string
		for _, q := range (dashboardView{variables: hostVariables("h"), end: time.Now(), span: span, scrapeInterval: 15 * time.Second}).requests(d.queries) {
			got = append(got, q.params.Get("query"), q.params.Get("step"))
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%v: %s", span, diff)
		}
	}
}

func TestPanelErrors(t *testing.T) {
	t.Parallel()
	parse := func(series string) (r panelResult) {
		if err := r.parse([]byte(`{"data":{"result":[` + series + `]}}`)); err != nil {
			t.Fatal(err)
		}
		return r
	}
	const a, b = `{"metric":{"s":"a"},"values":[[1,"1"],[2,"NaN"],[3,"5"]]}`, `{"metric":{"s":"b"},"value":[1,"1"]}`
	for name, tt := range map[string]struct {
		raw, got string
		want     float64
	}{
		"equal means":              {a, `{"metric":{"s":"a"},"values":[[1,"3"]]}`, 0},
		"half the mean":            {a, `{"metric":{"s":"a"},"values":[[1,"1.5"]]}`, 0.5},
		"a missing series":         {a + "," + b, a, 0.25},
		"a series instead of none": {"", b, math.Inf(1)},
	} {
		if got := parse(tt.got).errorAgainst(parse(tt.raw)); got != tt.want {
			t.Errorf("%s: the error is %v, want %v", name, got, tt.want)
		}
	}
}

func TestWeeksStoreKeepsItsShape(t *testing.T) {
	t.Parallel()
	store := filepath.Join(t.TempDir(), "store")
	open := func(days int) error {
		r := &weeksRun{weeksOptions: weeksOptions{Store: store, Hosts: 1, Days: days}}
		return r.openStore(&workload.Recording{})
	}
	if err := errors.Join(open(3), open(3)); err != nil {
		t.Fatal(err)
	}
	if err := open(4); !errors.Is(err, series.ErrInvalid) {
		t.Errorf("a store of 3 days was opened for 4: %v", err)
	}
}
