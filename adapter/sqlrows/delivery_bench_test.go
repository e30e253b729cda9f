package sqlrows

import (
	"fmt"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/sql"
	"herringbone/storage/series"
)

// writeHosts appends samples, from a time on, to a series of a metric for each host. The series are sorted by their label host.
func (r *rig) writeHosts(metric string, hosts, samples int, from int64) {
	rng := seed.Rand(r.t)
	for host := range hosts {
		ls := labels.NewBuilder(labels.FromStrings("__name__", metric, "host", fmt.Sprintf("h%03d", host), "rack", fmt.Sprint("r", host%67)))
		for i := range 10 {
			ls.Set(fmt.Sprint("tag", i), fmt.Sprint("value-", host%(i+2)))
		}
		b := &series.Batch{Entries: []series.Entry{{Key: series.AppendKey(nil, ls.Labels()), Samples: int32(samples)}}}
		for i := range int64(samples) {
			b.Samples = append(b.Samples, series.Sample{T: from + 1000*i, V: float64(rng.IntN(100))})
		}
		if w, err := r.store.Append(r.t.Context(), tenant, b); err != nil || len(w.Rejected) > 0 {
			r.t.Fatal(err, w.Rejected)
		}
	}
}

// BenchmarkDelivery has a statement for each choice in sql/scan/choose.go that depends on what a statement selects.
func BenchmarkDelivery(b *testing.B) {
	r := newRig(b, nil)
	measure := func(name string, request sql.Request, before func()) {
		b.Run(name, func(b *testing.B) {
			r.mustAsk(request)
			cpu := cpuMillis(b)
			for b.Loop() {
				before()
				r.mustAsk(request)
			}
			b.ReportMetric((cpuMillis(b)-cpu)/float64(b.N), "cpu-ms/op")
		})
	}
	r.writeHosts("m", 200, 70_000, start)
	r.flush()
	r.mustAsk(sql.Request{SQL: "SELECT count(*) FROM m"}) // It verifies the checksums.
	for _, q := range [][2]string{
		{"one row", "SELECT value FROM m WHERE host = 'h007' AND time = '2026-01-01 01:00:00'"},
		{"one of 12 labels", "SELECT host, max(value) FROM m WHERE rack = 'r7' AND time < '2026-01-01 01:30:00' GROUP BY host"},
		{"140,000 rows", "SELECT host, max(value) FROM m WHERE host IN ('h007', 'h008') GROUP BY host"},
		{"adjacent series", "SELECT host, max(value) FROM m WHERE host IN ('h007', 'h008', 'h009') GROUP BY host"},
		{"scattered series", "SELECT host, max(value) FROM m WHERE rack = 'r7' GROUP BY host"},
		{"many scattered series", "SELECT host, max(value) FROM m WHERE tag8 = 'value-3' AND time < '2026-01-01 02:55:00' GROUP BY host"},
	} {
		measure(q[0], sql.Request{SQL: q[1]}, func() {})
	}
	const eightHosts = "SELECT host, max(value) FROM m WHERE time < '2026-01-01 07:00:00' AND " +
		"host IN ('h005', 'h030', 'h055', 'h080', 'h105', 'h130', 'h155', 'h180') GROUP BY host"
	measure("eight hosts", sql.Request{SQL: eightHosts}, func() {})
	measure("eight hosts, scanned", sql.Request{SQL: eightHosts, Scan: true}, func() {})

	const metrics, hosts, samples = 30, 200, 60
	for i := range metrics {
		r.writeHosts(fmt.Sprint("u", i), hosts, samples, start+day)
	}
	measure("few unflushed rows", sql.Request{SQL: "SELECT host, max(value) FROM u0 GROUP BY host"}, func() {})
	measure("two unflushed metrics", sql.Request{SQL: "SELECT max(value) FROM samples WHERE __name__ IN ('u0', 'u1')"}, func() {
		r.writeHosts("u0", 1, samples, start+day) // All times have changed, so the files are written again.
	})
}
