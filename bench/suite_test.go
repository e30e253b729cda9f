package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestDashboardVariables(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "dashboard.json")
	const text = `{"panels": [{"interval": "$step", "targets": [{"expr": "$cluster $namespace $node $pod $__rate_interval"}]}],
		"templating": {"list": [
			{"name": "step", "query": "1m,5m", "current": {"value": "5m"}},
			{"name": "cluster", "query": "label_values(cluster)"},
			{"name": "namespace", "query": "label_values(x{a=\"b\", c=\"$cluster\"}, ns)", "includeAll": true},
			{"name": "node", "query": {"query": "label_values(y{ns=\"$namespace\"},node)"}, "includeAll": true},
			{"name": "pod", "query": "label_values(pod)", "includeAll": true, "allValue": ".+"}]}}`
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	d, err := readDashboard(path)
	if err != nil {
		t.Fatal(err)
	}
	options := map[string][]string{`ns of x{a="b", c="eu"}`: {"first", "second"}, `node of y{ns="second"}`: {"a.b", "c"}}
	variables, err := d.chooseVariables(1, map[string]string{"cluster": "eu"}, func(selector, label string) ([]string, error) {
		return options[label+" of "+selector], nil
	})
	if err != nil {
		t.Fatal(err)
	}
	q := dashboardView{variables: variables, span: time.Hour, scrapeInterval: 30 * time.Second}.requests(d.queries)[0]
	if diff := cmp.Diff([]string{`eu second (a\\.b|c) .+ 5m30s`, "300"}, []string{q.String(), q.params.Get("step")}); diff != "" {
		t.Error(diff)
	}
}

func TestSuiteComparesResults(t *testing.T) {
	t.Parallel()
	const scalar = `{"status":"success","data":{"resultType":"scalar","result":[1,"7"]}}`
	const histogram = `{"status":"success","data":{"resultType":"matrix","result":[{"metric":{},
		"histograms":[[1,{"count":"9","sum":"8","buckets":[[0,"2","4","7"]]}]]}]}}`
	for name, tt := range map[string]struct {
		response, from, to string
		failures           int
	}{
		"rounded scalar": {scalar, "7", "7.000000000001", 0},
		"wrong scalar":   {scalar, "7", "6", 1},
		"rounded bucket": {histogram, "7", "7.000000000001", 0},
		"wrong bucket":   {histogram, "7", "6", 1},
		"wrong bound":    {histogram, "4", "6", 1},
		"wrong sum":      {histogram, "8", "6", 1},
		"wrong count":    {histogram, "9", "6", 1},
	} {
		r := suiteReport{out: io.Discard}
		r.check(name, []question{{}}, map[string][][]byte{
			prometheusServer:  {[]byte(tt.response)},
			herringboneServer: {[]byte(strings.Replace(tt.response, tt.from, tt.to, 1))},
		})
		if len(r.Failures) != tt.failures {
			t.Errorf("%s: got %q, want %d failures", name, r.Failures, tt.failures)
		}
	}
}

func TestSuiteComparesClustersWithOneNode(t *testing.T) {
	t.Parallel()
	scalar := func(v string) [][]byte {
		return [][]byte{[]byte(`{"status":"success","data":{"resultType":"scalar","result":[1,"` + v + `"]}}`)}
	}
	r := suiteReport{out: io.Discard, clusters: []string{replicasTopology, shardsTopology}}
	r.check("row", []question{{}}, map[string][][]byte{herringboneServer: scalar("7"), replicasTopology: scalar("7"), shardsTopology: scalar("6")})
	if len(r.Failures) != 1 || !strings.Contains(r.Failures[0], shardsTopology) {
		t.Errorf("got %q, want one failure for the shards", r.Failures)
	}
	r.addRow("row", "CPU ms", measurements{herringboneServer: {9, 1, 2}, shardsTopology: {5}})
	if diff := cmp.Diff(map[string]float64{shardsTopology: 2.5}, r.Rows[0].ToOneNode); diff != "" {
		t.Error(diff)
	}
}

func TestRatioToCheaperPeer(t *testing.T) {
	t.Parallel()
	m := measurements{herringboneServer: {9, 1, 2}, baselineServer: {1}, victoriaServer: {5, 3}, prometheusServer: {8}}
	if got := m.ratioToCheaperPeer(); got != 0.5 {
		t.Errorf("got %v, want 0.5", got)
	}
}
