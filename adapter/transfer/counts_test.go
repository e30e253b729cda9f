package transfer

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/relabel"

	"herringbone/remote"
	"herringbone/remote/pipeline"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// repeatingSink makes the pipeline look for overwritten samples.
type repeatingSink struct{}

func (repeatingSink) Append(_ context.Context, _ series.Tenant, b *series.Batch) (series.Written, error) {
	return series.Written{Samples: len(b.Samples), Histograms: len(b.Histograms), Repeated: true}, nil
}

func TestDroppedAndOverwrittenAreCounted(t *testing.T) {
	o := remote.DefaultOptions()
	o.Pipeline = pipeline.New(pipeline.Options{Store: repeatingSink{}})
	keep := &relabel.Config{Action: relabel.Keep, SourceLabels: model.LabelNames{"__name__"}, Regex: relabel.MustNewRegexp("kept")}
	if err := o.Pipeline.Configure(pipeline.Settings{RelabelRules: []*relabel.Config{keep}}); err != nil {
		t.Fatal(err)
	}
	write, err := remote.NewWriteHandler(o)
	if err != nil {
		t.Fatal(err)
	}
	n := newTestNode(t, &seriestest.Memory{}, func(w http.ResponseWriter, r *http.Request) bool {
		write.ServeHTTP(w, r)
		return true
	})
	for text, want := range map[string]string{
		"kept 1\n": "1 sample written",
		"kept 1\nkept 1\nkept 1\na 1\nb 1\nc 1\n": "1 sample stored, 3 dropped, 2 overwritten",
	} {
		if got, err := n.Upload(t.Context(), "api/v1/import/prometheus", nil, strings.NewReader(text)); err != nil || got.String() != want {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	}
	drop := &relabel.Config{Action: relabel.LabelDrop, Regex: relabel.MustNewRegexp("host")}
	if err := o.Pipeline.Configure(pipeline.Settings{RelabelRules: []*relabel.Config{keep, drop}}); err != nil {
		t.Fatal(err)
	}
	merged := strings.NewReader("kept{host=\"a\"} 1\nkept{host=\"b\"} 2\n")
	if got, err := n.Upload(t.Context(), "api/v1/import/prometheus", nil, merged); err == nil || !strings.Contains(err.Error(), "two values") || got.Written != 1 {
		t.Errorf("series merged by relabelling: %v, %v", got, err)
	}
	dir := t.TempDir()
	prometheusBlock(t, dir)
	run := newImport(t, dir, n)
	run.Compare = false
	if err := run.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := run.Writer.Counts(); got != (Counts{Written: 7 * 600, Dropped: 7 * 600}) {
		t.Errorf("blocks: %#v", got)
	}
}
