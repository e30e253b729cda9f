package e2e

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

const (
	scanDays    = 10
	scanMetrics = 20
	// scanSamples is the number of samples per series and file. A file has half a day, at 15-second intervals.
	scanSamples = 2880
)

// dayTotals are the visible rows of one day, and the sum of their values.
type dayTotals struct{ rows, sum int64 }

// writeScanFiles writes about that many rows straight into the data directory of a stopped node, as flushed files.
func writeScanFiles(b *testing.B, dir string, rows int) (days [scanDays]dayTotals) {
	must := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	store, err := openParts(dir)
	must(err)
	defer func() { must(store.catalog.Close()) }()
	names, tenant := []string{"instance", "job"}, series.DefaultTenant
	fields, err := store.catalog.Snapshot().Fields(tenant).Register(b.Context(), store.catalog, tenant, names)
	must(err)
	edit, partitions := manifest.Edit{Token: "benchmark"}, map[string][]labels.Labels{}
	for i := range max(scanMetrics, (rows-1)/(2*scanDays*(scanSamples-1))+1) {
		metric := fmt.Sprint("metric_", i%scanMetrics)
		ls := labels.FromStrings("__name__", metric, "instance", fmt.Sprint("host-", i/scanMetrics), "job", fmt.Sprint("job-", i/scanMetrics%10))
		key := series.DefaultTemplate().Key(ls)
		if partitions[key] = append(partitions[key], ls); i < scanMetrics {
			edit.Tables = append(edit.Tables, manifest.Table{Tenant: tenant, Metric: metric, Labels: names})
		}
	}
	rng := rand.New(rand.NewPCG(1, 2))
	var samples series.Samples
	for key, list := range partitions {
		slices.SortFunc(list, series.Compare)
		for half := range 2 * scanDays {
			start, day := daysAgo(b, scanDays+1).UnixMilli()+int64(half)*series.DayMillis/2, &days[half/2]
			f := manifest.File{ID: ulid.Make().String(), Tenant: tenant, Kind: manifest.Samples, Day: series.Day(start), Days: 1, Partition: key, FieldSet: fields.Set(), Writer: "benchmark", Created: start}
			f.Name = series.ObjectName(tenant, f.Kind, f.Day, 1, key, 0, f.ID)
			out, err := store.bucket.Create(b.Context(), f.Name)
			must(err)
			w, err := block.NewWriter(out, block.Options{Labels: names, Iceberg: true, Fields: fields.List()})
			must(err)
			for i, ls := range list {
				samples.Reset()
				for k := range int64(scanSamples) {
					if v := rng.Int64N(100); k == scanSamples/2 && i%10 == 0 { // Every file needs a delete file.
						samples.AppendFloat(start+k*15_000, math.Float64frombits(value.StaleNaN), 0)
					} else {
						samples.AppendFloat(start+k*15_000, float64(v), 0)
						day.rows, day.sum = day.rows+1, day.sum+v
					}
				}
				must(w.Append(ls, &samples))
			}
			m, err := w.Close()
			must(errors.Join(err, out.Commit()))
			f.Size, f.SHA256, f.Tail, f.TailCRC, f.Rows, f.Series = m.Size, m.SHA256, m.Size-m.Tail, m.TailCRC, m.Rows, m.Series
			f.MinT, f.MaxT, f.MinName, f.MaxName = m.MinT, m.MaxT, m.MinName, m.MaxName
			edit.Add = append(edit.Add, f)
		}
	}
	_, err = store.catalog.Commit(b.Context(), edit)
	must(err)
	return days
}

// ingest writes and flushes current samples, and collects garbage, until the returned function is called.
func ingest(b *testing.B, n *runningNode) (stop func() (samples int)) {
	ctx, cancel := context.WithCancel(b.Context())
	var wg sync.WaitGroup
	var total int
	wg.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(time.Second) {
			list := make([]sent, 10_000)
			for i := range list {
				list[i] = sent{labels: labels.FromStrings("__name__", "live", "instance", fmt.Sprint("host-", i)), points: []point{floatPoint(time.Now().UnixMilli(), 1)}}
			}
			err := n.send(protocolOne, list)
			for _, path := range []string{"/-/flush", "/-/collect"} {
				_, failed := n.do(http.MethodPost, path, "", nil)
				err = errors.Join(err, failed)
			}
			if total += len(list); err != nil {
				b.Error(err)
				return
			}
		}
	})
	b.Cleanup(wg.Wait)
	return func() int { cancel(); wg.Wait(); return total }
}

func (n *runningNode) compactionJobs() float64 {
	jobs, _ := n.metricValue("herringbone_compactor_jobs_total") // It is absent before the first job.
	return jobs
}

// BenchmarkIcebergSpark scans ICEBERG_ROWS rows with two Spark workers and with SQL: first during compaction and
// ingestion, and then on an idle node. Run it with make bench-iceberg.
func BenchmarkIcebergSpark(b *testing.B) {
	e := startEngines(b, "local-cluster[2,1,2048]")
	const config = "compaction: {interval: 1s, level0_files: 2, lateness: 0s, settle: 0s, units: [], read_rate: %dB}\nscrub: {rate: 0B}\n" +
		"sql: {timeout: 30m, max_timeout: 30m}\n"
	n := newNode(b, fmt.Sprintf(config, 0))
	n.client.Timeout = 30 * time.Minute
	n.startReady()
	if err := n.setIceberg("default", true); err != nil {
		b.Fatal(err)
	}
	connect := func(address string) { e.call(b, "spark_connect", icebergManual(b, "spark.jars.packages", address)) }
	connect(n.address)
	await(b, "two Spark workers", 5*time.Minute, func() error {
		if workers := rowsText(e.call(b, "spark_executors")); workers != "2 ; " {
			return errors.New(workers)
		}
		return nil
	})
	n.mustSend(protocolOne, []sent{{labels: labels.FromStrings("__name__", "live", "job", "live"), points: []point{floatPoint(time.Now().UnixMilli(), 1)}}})
	n.flush()
	e.call(b, "spark", "SELECT job, sum(value) FROM herringbone.default.samples GROUP BY job") // Loads the classes.
	n.process.stop()

	rows := int(envNumber(b, "ICEBERG_ROWS", 200_000_000))
	days := writeScanFiles(b, n.dir, rows)
	var all dayTotals
	for _, d := range days {
		all.rows, all.sum = all.rows+d.rows, all.sum+d.sum
	}
	b.ReportMetric(float64(all.rows), "rows")
	scan := func(engine, phase string, from, to int, want dayTotals) {
		statement := fmt.Sprintf("SELECT count(*), sum(value) FROM samples WHERE time >= '%s' AND time < '%s'",
			daysAgo(b, scanDays+1-from).Format(time.RFC3339), daysAgo(b, scanDays+1-to).Format(time.RFC3339))
		var got [][]any
		start := time.Now()
		if engine == "spark" {
			got = e.call(b, "spark", strings.Replace(statement, "samples", "herringbone.default.samples", 1))
		} else {
			got = n.mustSQL(statement).Rows
		}
		b.ReportMetric(time.Since(start).Seconds(), engine+"-"+phase+"-s")
		if want := rowsText([][]any{{want.rows, want.sum}}); rowsText(got) != want {
			b.Fatalf("%s, %s: got %s, want %s", engine, phase, rowsText(got), want)
		}
	}
	restart := func(readRate int) {
		if err := os.WriteFile(n.config, fmt.Appendf(nil, config, readRate), 0o600); err != nil {
			b.Fatal(err)
		}
		n.startReady()
	}

	restart(max(rows/60, 1<<15)) // Compaction takes about a minute, so that it outlasts the scans.
	stop, jobs := ingest(b, n), n.compactionJobs()
	scan("spark", "busy", 0, scanDays, all)
	if jobs = n.compactionJobs() - jobs; jobs == 0 {
		b.Error("no compaction job finished during Spark's scan")
	}
	b.ReportMetric(jobs, "compactions-during-spark")
	scan("sql", "busy", 0, scanDays, all)
	b.ReportMetric(float64(stop()), "samples-ingested")

	n.process.stop()
	restart(0)
	n.mustDo(http.MethodPost, "/-/compact", "", "")
	n.loadTable("default", "samples")
	scan("spark", "idle", 0, scanDays, all)
	scan("sql", "idle", 0, scanDays, all)
	const day = 4
	scan("spark", "day", day, day+1, days[day])
	scan("sql", "day", day, day+1, days[day])

	// The node takes its S3 endpoint from the Host header, so all reads pass through this proxy.
	var read sync.Map
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n.address})
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, name, _ := strings.Cut(r.URL.Path, "/s3/herringbone/"); series.IsObjectName(name) {
			read.Store(name, true)
		}
		forward.ServeHTTP(w, r)
	}))
	defer proxy.Close()
	connect(proxy.Listener.Addr().String())
	scan("spark", "day-proxied", day, day+1, days[day])
	files := 0
	for name := range read.Range {
		parts, _ := series.ParseObjectName(name.(string))
		if files++; parts.Days != 1 || parts.Day != series.Day(daysAgo(b, scanDays+1-day).UnixMilli()) {
			b.Errorf("the scan of one day read %s", name)
		}
	}
	if files == 0 {
		b.Error("the scan of one day read no file through the proxy")
	}
	b.ReportMetric(float64(files), "files-read-for-day")
	b.ReportMetric(number(n.mustSQL("SELECT count(*) FROM system.files").Rows[0][0]), "files")
	b.ReportMetric(0, "ns/op")
}
