package promql

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/metadata"
	apiv1 "github.com/prometheus/prometheus/web/api/v1"

	"herringbone/internal/seed"
	"herringbone/storage/series"
)

func TestMetadataIsEncodedAsItsMap(t *testing.T) {
	rng := seed.Rand(t)
	texts := []string{"", "a", "b", "ö", "<b>&", "\"\\\n\x00", "\u2028", "\xff"}
	text := func() string { return texts[rng.IntN(len(texts))] }
	unescaped := strings.NewReplacer(`\ufffd`, "\ufffd") // Encoders may write the replacement for invalid UTF-8 either way.
	for range 100 {
		var all []series.Metadata
		want, perMetric := map[string][]metadata.Metadata{}, rng.IntN(3)
		for range rng.IntN(12) {
			m := series.Metadata{Metric: text(), Type: text(), Unit: text(), Help: text()}
			all = append(all, m)
			if perMetric == 0 || len(want[m.Metric]) < perMetric {
				want[m.Metric] = append(want[m.Metric], metadata.Metadata{Type: model.MetricType(m.Type), Unit: m.Unit, Help: m.Help})
			}
		}
		var got bytes.Buffer
		if err := writeResponse(&got, &apiv1.Response{Status: "success", Data: byMetric(all, -1, perMetric)}); err != nil {
			t.Fatal(err)
		}
		if encoded, err := json.Marshal(apiv1.Response{Status: "success", Data: want}); err != nil || unescaped.Replace(got.String()) != string(encoded) {
			t.Fatalf("got %s\nwant %s: %v", &got, encoded, err)
		}
		if limit := rng.IntN(4); len(byMetric(all, limit, 0)) != min(limit, len(want)) {
			t.Fatalf("limit %d of %d metrics: %v", limit, len(want), byMetric(all, limit, 0))
		}
	}
}
