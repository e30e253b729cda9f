package transfer

import (
	"errors"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

func TestImportAsksAboutExternalLabels(t *testing.T) {
	head, block := t.TempDir(), t.TempDir()
	scrape(t, openPrometheus(t, head), "m", from, from+hour)
	prometheusBlock(t, block)
	for dir, live := range map[string]labels.Labels{
		head:  labels.FromStrings("__name__", "m", "job", "node", "site", "lab"),
		block: labels.FromStrings("__name__", "counter", "n", "2", "replica", "own", "site", "lab"),
	} {
		for _, tt := range []struct {
			labels map[string]string
			reply  error
			asked  int
		}{{reply: errors.New("no"), asked: 1}, {asked: 1}, {labels: map[string]string{"site": "lab"}}} {
			m, asked := &seriestest.Memory{}, 0
			store(t, m, live, series.Sample{T: from + 3*day, V: 1})
			run := newImport(t, dir, newTestNode(t, m, nil))
			run.Labels, run.Logf, run.Compare = tt.labels, t.Logf, false
			run.Confirm = func() error { asked++; return tt.reply }
			err := run.Run(t.Context())
			if written := run.Writer.Written.Load(); !errors.Is(err, tt.reply) || asked != tt.asked || (written == 0) != (tt.reply != nil) {
				t.Errorf("%v, %+v: asked %d times, wrote %d samples: %v", live, tt, asked, written, err)
			}
		}
	}
}
