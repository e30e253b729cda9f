package node

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"
	"golang.org/x/sync/errgroup"

	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
	"herringbone/internal/packagetest"
	"herringbone/internal/tier"
	"herringbone/storage/bucket/objectstore"
	"herringbone/storage/series"
)

// The settings of a large store, whose days stay apart. SQL is disabled because its child processes would stop the simulated clock.
const yearConfig = `
bucket: {url: s3://metrics/store}
storage:
  retention: 90d
  retention_rules: [{match: '{namespace="dev"}', keep: 7d}]
  partition_tags: {default: [{label: __name__, buckets: 2}]}
downsampling: [{match: '{__name__="cpu"}', resolution: 1h, after: 30d}]
compaction: {units: []}
sql: {enabled: false}
self_monitoring: {enabled: false}
`

const (
	yearDays    = 365
	steadyFrom  = 120 // By this day, the retention period and every other age limit have been reached.
	meanDays    = 30
	maxGrowth   = 1.1
	deleteEvery = 10 // Days.

	// A node polls several times per second, so simulating whole days would take hours. Instead, it starts shortly before
	// midnight, receives the samples of that day, and runs until its tasks that recur every minute have had their turn.
	dailyUptime = 65 * time.Second

	podsPerNamespace = 3 // Each is replaced after that many days.
	samplesPerDay    = 24
)

// TestYear runs a node with retention, downsampling, deletes, churn and daily restarts for a simulated year. Once the retention
// period is full, nothing may grow any more, apart from the list of delete requests.
func TestYear(t *testing.T) {
	tier.In(t, tier.Year)
	if !packagetest.InChild(t, nil) { // It measures the whole process, and replaces OpenClient.
		return
	}
	synctest.Test(t, func(t *testing.T) {
		y := newYear(t)
		for y.day = 1; y.day <= yearDays && !t.Failed(); y.day++ {
			time.Sleep(time.Until(y.dayStart(y.day + 1).Add(-10 * time.Minute)))
			y.runNode()
			y.recordBucket()
			y.recordCatalog()
			y.recordDisk()
		}
		if !t.Failed() {
			y.checkGrowth()
		}
	})
}

type year struct {
	t        *testing.T
	cfg      config.Config
	dir      string
	store    *memoryStore
	start    time.Time
	baseHeap int // Before the first node.

	day     int                                                          // From 1.
	do      func(status int, tenant, method, target, body string) string // Sends a request to the running node.
	figures map[string]*[yearDays + 1]float64                            // By name and day.
}

func newYear(t *testing.T) *year {
	y := &year{t: t, dir: t.TempDir(), start: time.Now(), figures: map[string]*[yearDays + 1]float64{}}
	y.store = &memoryStore{objects: map[string]memoryObject{}}
	datadir.OpenClient = func(config.StoreOptions, int) (objectstore.Client, error) { return y.store, nil }
	file := filepath.Join(t.TempDir(), "herringbone.yml")
	y.must(os.WriteFile(file, []byte(yearConfig), 0o644))
	var err error
	y.cfg, err = config.Load(file)
	y.must(err)
	y.baseHeap = liveHeap()
	return y
}

func (y *year) must(err error) {
	y.t.Helper()
	if err != nil {
		y.t.Fatalf("day %d: %v", y.day, err)
	}
}

func (y *year) dayStart(day int) time.Time { return y.start.AddDate(0, 0, day-1) }

// runNode starts a node, uses it and stops it. It calls the node's handler directly, because a goroutine that waits for a
// connection would stop the simulated clock.
func (y *year) runNode() {
	o := Options{DataDir: y.dir, ListenAddress: "127.0.0.1:0", AdminAPI: true, ShutdownTimeout: time.Minute}
	log := slog.New(slog.NewTextHandler(y.t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	n := newNode(o, y.cfg, log, &slog.LevelVar{})
	r := newReloader(n)
	var err error
	n.descriptors, err = datadir.DivideDescriptors(0)
	y.must(err)
	ctx, stop := context.WithCancel(y.t.Context())
	defer stop()
	y.must(n.listen(ctx))
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return n.live(ctx, g, r) })
	defer func() {
		stop()
		y.must(errors.Join(g.Wait(), n.close()))
	}()
	waitUntil(y.t, func() bool { return ctx.Err() != nil || n.life.now() == phaseReady && !n.life.incomplete() })
	y.do = requester(y.t, n)

	y.write(0, samplesPerDay/2)
	y.do(http.StatusNoContent, "", http.MethodPost, "/-/flush", "")
	y.write(samplesPerDay/2, samplesPerDay)
	if y.day%deleteEvery == 0 {
		selector := fmt.Sprintf("{pod=%q}", podName("staging", 0, y.day-5))
		y.do(http.StatusNoContent, "", http.MethodPost, "/api/v1/admin/tsdb/delete_series?match[]="+url.QueryEscape(selector), "")
	}
	y.leaveOrphan()
	time.Sleep(dailyUptime)
	y.query()

	synctest.Wait()
	_, stored := y.store.size("")
	y.record("memory (bytes)", liveHeap()-y.baseHeap-stored)
	y.record("goroutines", runtime.NumGoroutine())
}

func podName(namespace string, slot, day int) string {
	return fmt.Sprintf("%s-%d-%03d", namespace, slot, (day+slot)/podsPerNamespace)
}

// write sends the hourly samples of today from one hour up to another.
func (y *year) write(from, to int) {
	var request prompb.WriteRequest
	var samples []prompb.Sample
	for hour := from; hour < to; hour++ {
		samples = append(samples, prompb.Sample{Timestamp: y.dayStart(y.day).Add(time.Duration(hour) * time.Hour).UnixMilli(), Value: float64(hour)})
	}
	for _, metric := range []string{"cpu", "memory"} {
		request.Metadata = append(request.Metadata, prompb.MetricMetadata{MetricFamilyName: metric, Type: prompb.MetricMetadata_GAUGE})
		for _, namespace := range []string{"prod", "staging", "dev"} {
			for slot := range podsPerNamespace {
				labels := []prompb.Label{{Name: "__name__", Value: metric}, {Name: "namespace", Value: namespace}, {Name: "pod", Value: podName(namespace, slot, y.day)}}
				request.Timeseries = append(request.Timeseries, prompb.TimeSeries{Labels: labels, Samples: samples})
			}
		}
	}
	body, err := request.Marshal()
	y.must(err)
	y.do(http.StatusNoContent, "", http.MethodPost, "/api/v1/write", string(snappy.Encode(nil, body)))
}

// leaveOrphan stores an object that is never committed, as a crash during a flush does.
func (y *year) leaveOrphan() {
	files, _, err := y.store.List(y.t.Context(), "default/samples/", "")
	y.must(err)
	name := fmt.Sprintf("%s/L0-%026d.parquet", filepath.Dir(files[0].Name), y.day)
	if !series.IsObjectName(name) {
		y.t.Fatalf("%s is not the name of a data file", name)
	}
	y.must(y.store.Put(y.t.Context(), name, objectstore.Body{Content: strings.NewReader("orphan"), Size: 6}))
}

// query reads all history, and checks that each namespace has the samples that retention keeps.
func (y *year) query() {
	y.do(http.StatusOK, "", http.MethodGet, "/api/v1/label/pod/values", "")
	expression := `sum by (namespace) (count_over_time(cpu{namespace!="staging"}[1y]))`
	var response struct {
		Data struct {
			Result []struct {
				Metric struct{ Namespace string }
				Value  [2]json.Number
			}
		}
	}
	y.must(json.Unmarshal([]byte(y.do(http.StatusOK, "", http.MethodGet, "/api/v1/query?query="+url.QueryEscape(expression), "")), &response))
	days := map[string]float64{}
	for _, r := range response.Data.Result {
		samples, err := r.Value[1].Float64()
		y.must(err)
		days[r.Metric.Namespace] = samples / podsPerNamespace / samplesPerDay
	}
	for namespace, keep := range map[string]int{"prod": 90, "dev": 7} {
		want := float64(min(y.day, keep))
		if got := days[namespace]; got < want || got > want+1 { // The cutoff advances in steps.
			y.t.Errorf("day %d: %s has %.2f days of samples, want %v", y.day, namespace, got, want)
		}
	}
}

func liveHeap() int {
	runtime.GC()
	runtime.GC() // A sync.Pool keeps its items for one more cycle.
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

func (y *year) record(name string, value int) {
	if y.figures[name] == nil {
		y.figures[name] = new([yearDays + 1]float64)
	}
	y.figures[name][y.day] = float64(value)
}

func (y *year) recordBucket() {
	for name, prefix := range map[string]string{"bucket": "", "data files": "default/", "catalog log": "_catalog/"} {
		objects, bytes := y.store.size(prefix)
		y.record(name+" (objects)", objects)
		y.record(name+" (bytes)", bytes)
	}
	all, files := y.store.takeRequests()
	y.record("requests", all)
	y.record("requests for data files", files)
}

// recordCatalog counts each table separately, so that large tables do not hide the growth of a small one.
func (y *year) recordCatalog() {
	db, err := sql.Open("sqlite", filepath.Join(y.dir, datadir.CatalogName))
	y.must(err)
	defer func() { y.must(db.Close()) }()
	var tables string
	y.must(db.QueryRowContext(y.t.Context(), `SELECT group_concat(name) FROM sqlite_schema WHERE type = 'table'`).Scan(&tables))
	for table := range strings.SplitSeq(tables, ",") {
		count := `SELECT count(*) FROM ` + table
		if table == "tombstones" {
			count += ` WHERE cause <> 'deleted' OR done = 0` // Completed delete requests are listed for 400 days.
		}
		var rows int
		y.must(db.QueryRowContext(y.t.Context(), count).Scan(&rows))
		y.record("catalog table "+table+" (rows)", rows)
	}
	info, err := os.Stat(filepath.Join(y.dir, datadir.CatalogName))
	y.must(err)
	y.record("catalog (bytes)", int(info.Size()))
}

// recordDisk measures the data directory, which includes the WAL and the cache.
func (y *year) recordDisk() {
	var files, bytes int
	y.must(filepath.WalkDir(y.dir, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		info, err := entry.Info()
		if err == nil {
			files++
			bytes += int(info.Size())
		}
		return err
	}))
	y.record("data directory (files)", files)
	y.record("data directory (bytes)", bytes)
}

// checkGrowth compares the means of all periods of 30 days that end on day 120 or later.
func (y *year) checkGrowth() {
	for _, name := range slices.Sorted(maps.Keys(y.figures)) {
		var means []float64
		for last := steadyFrom; last <= yearDays; last++ {
			var sum float64
			for _, v := range y.figures[name][last-meanDays+1 : last+1] {
				sum += v
			}
			means = append(means, sum/meanDays)
		}
		lowest, highest := slices.Min(means), slices.Max(means)
		report := y.t.Logf
		if highest > maxGrowth*lowest {
			report = y.t.Errorf
		}
		report("%s: the mean is %.1f on day %d and %.1f on day %d, and ranges from %.1f to %.1f",
			name, means[0], steadyFrom, means[len(means)-1], yearDays, lowest, highest)
	}
}
