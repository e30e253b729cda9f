package sqlrows

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/seed"
	"herringbone/sql"
)

func TestMetricsShowCopies(t *testing.T) {
	t.Parallel()
	registry := prometheus.NewRegistry()
	r := newRig(t, func(_ *rig, o *sql.EngineOptions) { o.Registerer = registry })
	value := func(name, source string) float64 {
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range families {
			for _, m := range f.GetMetric() {
				if f.GetName() == name && m.GetLabel()[0].GetValue() == source {
					return m.GetGauge().GetValue() + m.GetCounter().GetValue()
				}
			}
		}
		t.Fatalf("no metric %s for %s", name, source)
		return 0
	}
	const samples = 110_000 // Two series have too many to be read by index.
	rng := seed.Rand(t)
	var points []point
	for pod := range 3 {
		ls := podLabels(pod)
		for i := range int64(samples) {
			points = append(points, point{ls, start + i, rng.Float64()})
		}
	}
	r.write(points...)

	for _, source := range []string{"unflushed", "files"} {
		open, err := r.engine.Run(t.Context(), tenant, sql.Request{SQL: "SELECT * FROM m", Filter: r.filter(`{pod!="pod-0"}`)})
		if err != nil {
			t.Fatal(err)
		}
		held, written := value("herringbone_sql_copies_bytes", source), value("herringbone_sql_copied_bytes_total", source)
		if least := 2 * samples * 6.0; held < least || written != held { // A random value takes over 6 bytes.
			t.Errorf("%s: %v bytes are held and %v were written, want the same, and at least %v", source, held, written, least)
		}
		if err := open.Close(); err != nil {
			t.Fatal(err)
		}
		if held, total := value("herringbone_sql_copies_bytes", source), value("herringbone_sql_copied_bytes_total", source); held != 0 || total != written {
			t.Errorf("%s: afterwards, %v bytes are held and %v were written, want 0 and %v", source, held, total, written)
		}
		r.flush()
	}
}
