package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/fsys"
	"herringbone/internal/fsys/fsystest"
	"herringbone/internal/tier"
	"herringbone/storage/block"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// limited lets a node have n descriptors.
func limited(n *runningNode, descriptors int) *runningNode {
	n.args = append([]string{"-c", fmt.Sprintf(`ulimit -n %d && exec "$0" "$@"`, descriptors), n.binary}, n.args...)
	n.binary = "/bin/sh"
	return n
}

const spreadMetrics = 8

// writeSpread writes samples of 16 series in random order over twenty years, and
// returns how many each metric has.
func writeSpread(t *testing.T, n *runningNode, samples int) (counts [spreadMetrics]int) {
	rng := rand.New(rand.NewPCG(20, 26))
	now := time.Now().UnixMilli()
	seen := map[[2]int64]bool{}
	for left := samples; left > 0; left -= 2000 {
		var batch []sent
		for s := range 2 * spreadMetrics {
			one := sent{labels: labels.FromStrings("__name__", fmt.Sprintf("spread_%d", s/2), "instance", fmt.Sprint("host-", s%2))}
			for range 2000 / (2 * spreadMetrics) {
				at := now - rng.Int64N(7305*series.DayMillis)/1000*1000
				if !seen[[2]int64{int64(s), at}] {
					seen[[2]int64{int64(s), at}] = true
					counts[s/2]++
					one.points = append(one.points, floatPoint(at, float64(rng.IntN(100))))
				}
			}
			batch = append(batch, one)
		}
		n.mustSend(protocolTwo, batch)
	}
	return counts
}

// countSpread asks for the number of samples of one metric in all of its time.
func (n *runningNode) countSpread(metric string, sql bool) (int, error) {
	if sql {
		a, err := n.sqlRows("SELECT count(*) FROM " + metric)
		if err != nil {
			return 0, err
		}
		return strconv.Atoi(fmt.Sprint(a.Rows[0][0]))
	}
	data, err := n.call("query", url.Values{"query": {"sum(count_over_time(" + metric + "[100y]))"}})
	if err != nil {
		return 0, err
	}
	text := string(data) // {"resultType":"vector","result":[{"metric":{},"value":[1,"24000"]}]}
	text = text[strings.LastIndex(text, `,"`)+2:]
	text, _, _ = strings.Cut(text, `"`)
	return strconv.Atoi(text)
}

// clear422or503 reports whether an error is an answer that says that the question is too
// large, or that it may be asked again later.
func clear422or503(err error) bool {
	var a *answerError
	return errors.As(err, &a) && (a.status == http.StatusUnprocessableEntity || a.status == http.StatusServiceUnavailable || a.status == http.StatusTooManyRequests)
}

// askAtOnce asks all metrics in both languages, many at once; each answer must be
// right or a clear error.
func (n *runningNode) askAtOnce(queries int, metric func(i int) (name string, want int)) (right int64) {
	n.t.Helper()
	var all sync.WaitGroup
	var answered, refused atomic.Int64
	for i := range queries {
		all.Go(func() {
			name, want := metric(i / 2)
			got, err := n.countSpread(name, i%2 == 0)
			switch {
			case err == nil && got == want:
				answered.Add(1)
			case err == nil:
				n.t.Errorf("%s has %d samples, not %d", name, got, want)
			case clear422or503(err):
				refused.Add(1)
			default:
				n.t.Errorf("%s: %v", name, err)
			}
		})
	}
	all.Wait()
	n.t.Logf("%d of %d queries were answered, %d refused", answered.Load(), queries, refused.Load())
	return answered.Load()
}

// compactAll compacts until there is nothing more to do.
func (n *runningNode) compactAll() error {
	_, err := n.do(http.MethodPost, "/-/compact", "", nil)
	return err
}

// liveFiles is the number of files that are live, and their bytes.
func (n *runningNode) liveFiles() (files, bytes int) {
	n.t.Helper()
	a := n.mustSQL("SELECT count(*), coalesce(sum(bytes), 0)::BIGINT FROM system.files")
	files, err := strconv.Atoi(fmt.Sprint(a.Rows[0][0]))
	if err == nil {
		bytes, err = strconv.Atoi(fmt.Sprint(a.Rows[0][1]))
	}
	if err != nil {
		n.t.Fatal(err)
	}
	return files, bytes
}

// TestSamplesOfTwentyYears: samples in random order over twenty years make few
// files, fewer after compaction, and neither takes the node's descriptors.
func TestSamplesOfTwentyYears(t *testing.T) {
	tier.In(t, tier.Load)
	t.Parallel()
	samples := tier.Size(10_000, 100_000, 1_000_000)
	n := limited(newNode(t, calmConfig), 1024)
	n.client.Timeout = 10 * time.Minute
	n.startReady()
	counts := writeSpread(t, n, samples)
	n.flush()
	files, bytes := n.liveFiles()
	t.Logf("%d files, %.1f bytes a sample after the flush", files, float64(bytes)/float64(samples))
	if files > 500 {
		t.Errorf("%d files after the flush", files)
	}
	metric := func(i int) (string, int) { return fmt.Sprintf("spread_%d", i%spreadMetrics), counts[i%spreadMetrics] }
	compacted := make(chan error, 1)
	go func() { compacted <- n.compactAll() }()
	n.askAtOnce(200, metric)
	if err := <-compacted; err != nil {
		t.Errorf("compaction beside queries: %v", err)
	}
	files, bytes = n.liveFiles()
	t.Logf("%d files, %.1f bytes a sample after compaction", files, float64(bytes)/float64(samples))
	if files > 60 || bytes > 12*samples {
		t.Errorf("%d files of %d bytes after compaction", files, bytes)
	}
	n.worksFor(spreadMetrics, metric)
	n.process.stop()
	n.fsck()
}

// worksFor wants right answers for every metric, one after the other.
func (n *runningNode) worksFor(metrics int, metric func(i int) (string, int)) {
	n.t.Helper()
	for i := range 2 * metrics {
		name, want := metric(i / 2)
		if got, err := n.countSpread(name, i%2 == 0); err != nil || got != want {
			n.t.Errorf("%s has %d samples (%v), not %d", name, got, err, want)
		}
	}
}

// shatter fills a data directory as it was done before: a flushed file a day and
// tag bucket, of a few rows each.
func shatter(t *testing.T, dir string, files int) (rows int) {
	ctx := context.Background()
	b, err := bucket.Dir(fsystest.Unsynced(fsys.OS), filepath.Join(dir, "objects"))
	if err != nil {
		t.Fatal(err)
	}
	c, err := catalog.OpenSQLite(ctx, filepath.Join(dir, "catalog.db"), catalog.DefaultOptions(), nil)
	if err != nil {
		t.Fatal(err)
	}
	key := series.DefaultTemplate().Key(labels.FromStrings("__name__", "shattered"))
	today := series.Day(time.Now().UnixMilli())
	edit := manifest.Edit{Token: "shattered"}
	for i := range files {
		f, err := shard(ctx, b, today-1-int64(i), key)
		if err != nil {
			t.Fatal(err)
		}
		rows += int(f.Rows)
		edit.Add = append(edit.Add, f)
	}
	edit.Tables = []manifest.Table{{Tenant: series.DefaultTenant, Metric: "shattered", Labels: []string{"instance"}}}
	if _, err := c.Commit(ctx, edit); err != nil {
		t.Fatal(err)
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	return rows
}

// shard writes one file of a day.
func shard(ctx context.Context, b bucket.Bucket, day int64, key string) (manifest.File, error) {
	id := ulid.Make().String()
	name := series.ObjectName(series.DefaultTenant, manifest.Samples, day, 1, key, 0, id)
	o, err := b.Create(ctx, name)
	if err != nil {
		return manifest.File{}, err
	}
	defer o.Abort() // Harmless after Commit.
	options := block.LevelOptions(0)
	options.Labels, options.Writer = []string{"instance"}, "old"
	w, err := block.NewWriter(o, options)
	if err != nil {
		return manifest.File{}, err
	}
	for s := range 2 {
		var samples series.Samples
		for i := range int64(4) {
			samples.AppendFloat(day*series.DayMillis+i*3_600_000+(day%1000+1000)%1000, float64(i), 0)
		}
		if err := w.Append(labels.FromStrings("__name__", "shattered", "instance", fmt.Sprint("host-", s)), &samples); err != nil {
			return manifest.File{}, err
		}
	}
	meta, err := w.Close()
	if err == nil {
		err = o.Commit()
	}
	return manifest.File{
		ID: id, Tenant: series.DefaultTenant, Kind: manifest.Samples, Day: day, Days: 1, Partition: key, Name: name,
		Size: meta.Size, SHA256: meta.SHA256, Tail: meta.Size - meta.Tail, TailCRC: meta.TailCRC,
		Rows: meta.Rows, Series: meta.Series, MinT: meta.MinT, MaxT: meta.MaxT, MinName: meta.MinName, MaxName: meta.MaxName,
		Writer: "default", Created: time.Now().Add(-72 * time.Hour).UnixMilli(),
	}, err
}

// TestShatteredStore: a store of very many files of a day opens with few
// descriptors, answers, and is compacted to few files without a restart.
func TestShatteredStore(t *testing.T) {
	tier.In(t, tier.Load)
	t.Parallel()
	files := tier.Size(300, 3000, 10_000)
	n := limited(newNode(t, calmConfig+"query: {timeout: 10m}\nsql: {timeout: 10m}\n"), 256)
	n.client.Timeout = 10 * time.Minute
	rows := shatter(t, n.dir, files)
	n.startReady()
	metric := func(int) (string, int) { return "shattered", rows }
	began := time.Now()
	if got, err := n.countSpread("shattered", false); err != nil || got != rows {
		t.Errorf("%d rows (%v), not %d", got, err, rows)
	}
	t.Logf("the first answer, from all files, took %v", time.Since(began).Round(time.Millisecond))
	compacted := make(chan error, 1)
	go func() { compacted <- n.compactAll() }()
	n.askAtOnce(40, metric)
	if err := <-compacted; err != nil {
		t.Fatalf("compaction: %v", err)
	}
	left, _ := n.liveFiles()
	t.Logf("%d files became %d", files, left)
	if left > 60 {
		t.Errorf("%d files are left of %d", left, files)
	}
	n.worksFor(1, metric)
	n.process.stop()
	n.fsck()
}
