package sqlrows

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/bench/workload"
	"herringbone/internal/tier"
	"herringbone/sql"
	"herringbone/storage/manifest"
)

// TestManyLabels: tables of many columns are made with those that a statement needs, however it asks for
// them.
func TestManyLabels(t *testing.T) {
	tier.In(t, tier.Normal)
	r := newRig(t, nil)
	for i := range 100 {
		n := strconv.Itoa(i)
		r.write(point{labels.FromStrings("__name__", "wide", "host", "h"+n, "Own_"+n, "x"), start + int64(i), float64(i)})
	}
	r.write(point{labels.FromStrings("__name__", "narrow", "host", "h7", "Own_7", "x"), start, 1})
	statements := map[string]string{
		"SELECT count(*) FROM wide": "100",
		"SELECT count(own_7), count(w.OWN_8) FROM wide w WHERE own_9 IS NULL":                                       "1|1",
		"SELECT host, value FROM wide WHERE own_7 = 'x'":                                                            "h7|7",
		"SELECT * EXCLUDE (time, value, host) FROM wide WHERE own_0 = 'x'":                                          "x" + nulls(99),
		"SELECT count(COLUMNS('Own_1.')) FROM wide":                                                                 "1|1|1|1|1|1|1|1|1|1",
		"SELECT w.host FROM wide w JOIN narrow n USING (own_7)":                                                     "h7",
		"SELECT w.value FROM wide w JOIN narrow n ON w.host = n.host":                                               "7",
		"SELECT count(*) FROM (SELECT DISTINCT w FROM wide w)":                                                      "100",
		"SELECT max(value) AS v, own_3 FROM wide GROUP BY ALL ORDER BY ALL LIMIT 1":                                 "3|x",
		"SELECT host FROM wide ORDER BY time DESC LIMIT 1":                                                          "h99",
		"SELECT count(*) FROM samples WHERE own_7 = 'x'":                                                            "2",
		"SELECT count(*) FROM information_schema.columns, (SELECT count(host) FROM wide) WHERE table_name = 'wide'": "103",
	}
	for _, place := range []string{"memory", "files"} {
		for statement, want := range statements {
			for _, scan := range []bool{false, true} {
				got := r.mustAsk(sql.Request{SQL: statement, Scan: scan, Whole: scan})
				if diff := gocmp.Diff([]string{want}, got); diff != "" {
					t.Errorf("%s in %s, scan %v (-want +got):\n%s", statement, place, scan, diff)
				}
			}
		}
		r.flush()
	}
}

func nulls(n int) (cells string) {
	for range n {
		cells += "|(null)"
	}
	return cells
}

// sparseLabels writes series with many rare label names to several metrics, in flushes that overwrite each other, and deletes some.
func sparseLabels(r *rig, count, names int) model {
	m := model{}
	for flush := range 4 {
		var points []point
		for i := range count {
			b := labels.NewBuilder(labels.FromStrings("__name__", "m"+strconv.Itoa(i%20), "job", "j"+strconv.Itoa(i%19), "host", "h"+strconv.Itoa(max(i, 4*names))))
			if i < 4*names {
				b.Set("own_"+strconv.Itoa(i%names), "x")
			}
			for k := range 4 {
				p := point{b.Labels(), start + int64(flush*3+k), float64(flush)}
				points = append(points, p)
				m.write(p)
			}
		}
		r.write(points...)
		r.flush()
	}
	for i := range 8 {
		m.hide(r.hide(manifest.Tombstone{Matchers: []*labels.Matcher{matcher(labels.MatchEqual, "job", "j"+strconv.Itoa(i))}, MinT: start + 2, MaxT: start + 4}))
	}
	return m
}

func BenchmarkSparseLabels(b *testing.B) {
	for _, names := range []int{23, 230} {
		r := newRig(b, nil)
		sparseLabels(r, 7000, names)
		for _, q := range [][2]string{
			{"count", "SELECT count(*) FROM samples"},
			{"equal", "SELECT count(*) FROM samples WHERE own_7 = 'x'"},
			{"like", "SELECT count(*) FROM samples WHERE host LIKE 'h33%'"},
			{"star", "SELECT * FROM samples WHERE own_7 IS NOT NULL"},
			{"all", "SELECT * FROM samples ORDER BY value, host LIMIT 5"},
		} {
			b.Run(strconv.Itoa(names)+"/"+q[0], func(b *testing.B) {
				before := cpuMillis(b)
				for b.Loop() {
					r.mustAsk(sql.Request{SQL: q[1]})
				}
				b.ReportMetric((cpuMillis(b)-before)/float64(b.N), "cpu-ms/op")
			})
		}
	}
}

func cpuMillis(b *testing.B) float64 {
	cpu, err := workload.CPUTimeWithChildren(os.Getpid())
	if err != nil {
		b.Fatal(err)
	}
	return workload.Millis(cpu)
}

// Series that differ only in a label that the statement does not name must stay apart, and all columns must fit in memory.
func TestSparseLabelsWithOverwritesAndDeletes(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	r := newRig(t, nil)
	var rows, sum int
	for _, points := range sparseLabels(r, 1000, 230) {
		for _, p := range points {
			rows, sum = rows+1, sum+int(p.v)
		}
	}
	h := history{rig: r}
	h.same(sql.Request{SQL: "SELECT count(*), sum(value)::BIGINT FROM samples", Scan: true}, []string{fmt.Sprintf("%d|%d", rows, sum)})
	const all = "SELECT * FROM samples WHERE length(own_7) = 1"
	want := r.mustAsk(sql.Request{SQL: all + " AND own_7 = 'x'"})
	if slices.Sort(want); len(want) == 0 {
		t.Fatal("no series has the label")
	}
	h.same(sql.Request{SQL: all, Scan: true}, want)
}
