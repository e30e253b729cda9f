package storage

import (
	"strings"
	"testing"

	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

func TestDeclinedMetadataIsReported(t *testing.T) {
	in, _ := open(t, func(*Options) {})
	for _, full := range []bool{false, true} {
		if full {
			help := strings.Repeat("x", int(catalog.DefaultOptions().MetadataCacheBytes))
			in.catalog.RememberMetadata(series.DefaultTenant, []series.Metadata{{Metric: "large", Help: help}}, 1)
		}
		b := samples(1)
		b.Metadata = []series.Metadata{{Metric: "m", Type: "gauge"}}
		if w, err := in.Append(t.Context(), series.DefaultTenant, b); err != nil || w.Samples != 1 || w.MetadataDeclined != full {
			t.Errorf("full %v: %+v, %v", full, w, err)
		}
	}
}
