package remote

import (
	"errors"
	"net/http"
	"slices"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/relabel"
	"go.yaml.in/yaml/v3"

	"herringbone/remote/pipeline"
	"herringbone/storage/series"
)

func configure(t testing.TB, p *pipeline.Pipeline, s pipeline.Settings) {
	t.Helper()
	if err := p.Configure(s); err != nil {
		t.Fatal(err)
	}
}

// batchOf has one current sample for each label set.
func batchOf(sets ...labels.Labels) *series.Batch {
	b := &series.Batch{}
	for _, ls := range sets {
		b.Entries = append(b.Entries, series.Entry{Key: series.AppendKey(nil, ls), Samples: 1})
		b.Samples = append(b.Samples, series.Sample{T: now.UnixMilli()})
	}
	return b
}

// rules reads them as the configuration does.
func rules(t testing.TB, text string) []*relabel.Config {
	t.Helper()
	var list []*relabel.Config
	if err := yaml.Unmarshal([]byte(text), &list); err != nil {
		t.Fatal(err)
	}
	for _, r := range list {
		if err := r.Validate(model.UTF8Validation); err != nil {
			t.Fatal(err)
		}
	}
	return list
}

func TestSkipRelabel(t *testing.T) {
	const text = `[{ target_label: region, replacement: eu }]`
	for _, tt := range []struct {
		rules, header string
		denied        error
		status        int
		want          []string
	}{
		{text, "", nil, 204, []string{`{__name__="up", job="x", region="eu"} 0 1`}},
		{text, "skip", nil, 204, []string{`{__name__="up", job="x"} 0 1`}},
		{text, "skip", errors.New("denied"), 403, nil},
		{"[]", "skip", errors.New("denied"), 204, []string{`{__name__="up", job="x"} 0 1`}},
		{text, "no", nil, 400, nil},
	} {
		var got sampleLog
		o := testOptions(&got)
		o.MaySkipRelabel = func(*http.Request) error { return tt.denied }
		configure(t, o.Pipeline, pipeline.Settings{RelabelRules: rules(t, tt.rules)})
		h := testHandler(t, o)
		response := post(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r.Header.Set(RelabelHeader, tt.header)
			h.ServeHTTP(w, r)
		}), typeOne, goodOne(t))
		if response.Code != tt.status || !slices.Equal(got.lines, tt.want) {
			t.Errorf("%+v: status %d, stored %q", tt, response.Code, got.lines)
		}
	}
}

// registered returns a counter of a test's registry. label is the value of its first label, or "".
func registered(t *testing.T, h *handler, name, label string) float64 {
	t.Helper()
	return counter(t, h.opts.Registerer.(*prometheus.Registry), writeMetricsPrefix+name, label)
}

func counter(t *testing.T, reg *prometheus.Registry, name, label string) float64 {
	t.Helper()
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		for _, m := range f.Metric {
			if f.GetName() == name && (label == "" || m.Label[0].GetValue() == label) {
				return m.Counter.GetValue()
			}
		}
	}
	t.Fatalf("no metric %s with label %q", name, label)
	return 0
}
