package simulate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/bench/workload"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// sharedCatalog fills a catalog in PostgreSQL, measures it with few and with many files, and
// starts a new node over it and the files of the comparison.
func sharedCatalog(ctx context.Context, o SharedOptions, server, dir string, out io.Writer) (err error) {
	before := heap()
	reg := prometheus.NewRegistry()
	c, err := catalog.OpenPostgres(ctx, o.Postgres, catalog.DefaultOptions(), reg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if c.Snapshot().Len() > 0 {
		return errors.New("the --postgres database is not empty")
	}
	compared, err := comparedFiles(ctx, dir)
	if err != nil {
		return err
	}
	if _, err := c.Commit(ctx, compared); err != nil {
		return err
	}
	real := compared.Add
	fmt.Fprintln(out, "\nA catalog in PostgreSQL, medians")
	for _, n := range []int{1000, o.Files} {
		if err := fill(ctx, c, real, n); err != nil {
			return err
		}
		took, err := commits(ctx, c, real)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "commit of 8 files to %d, ms: %.2f\n", n, took)
	}
	fmt.Fprintf(out, "memory of the snapshot, MB: %.0f\n", float64(heap()-before)/1e6)
	for _, readers := range []int{1, 50} {
		if err := checks(ctx, c, reg, readers, out); err != nil {
			return err
		}
	}
	return startOver(ctx, o, server, dir, out)
}

// heap is the memory that is in use.
func heap() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// comparedFiles adds those that the comparison has left in the S3 server.
func comparedFiles(ctx context.Context, dir string) (e manifest.Edit, err error) {
	c, err := catalog.OpenSQLite(ctx, filepath.Join(dir, "s3", "catalog.db"), catalog.DefaultOptions(), nil)
	if err != nil {
		return e, err
	}
	e.Token = "compared"
	for f := range c.Snapshot().All() {
		f := *f
		f.Seq, f.Clean = 0, 0
		e.Add = append(e.Add, f)
	}
	for _, t := range c.Snapshot().Tables(series.DefaultTenant) {
		e.Tables = append(e.Tables, *t)
	}
	return e, c.Close()
}

// fill adds files of days before those of real until there are n. They have no objects.
func fill(ctx context.Context, c *catalog.Catalog, real []manifest.File, n int) error {
	for have := c.Snapshot().Len(); have < n; have = c.Snapshot().Len() {
		var files []manifest.File
		for i := have; i < min(n, have+5000); i++ {
			files = append(files, likeness(real, i))
		}
		if _, err := c.Commit(ctx, manifest.Edit{Token: fmt.Sprint("fill", have), Add: files}); err != nil {
			return err
		}
	}
	return nil
}

// likeness is a file like a real one, of one of the 4,000 days before all of them.
func likeness(real []manifest.File, i int) manifest.File {
	f := real[i%len(real)]
	f.ID = fmt.Sprintf("%026d", i)
	f.Name = "none/" + f.ID
	f.Kind, f.Days, f.Day = manifest.Samples, 1, real[0].Day-60-int64(i%4000)
	f.MinT = f.Day * series.DayMillis
	f.MaxT = f.MinT + series.DayMillis - 1
	return f
}

func commits(ctx context.Context, c *catalog.Catalog, real []manifest.File) (medianMillis float64, err error) {
	var all []time.Duration
	for range 200 {
		have := c.Snapshot().Len()
		e := manifest.Edit{Token: fmt.Sprint("one", have)}
		for i := range 8 {
			e.Add = append(e.Add, likeness(real, have+i))
		}
		begin := time.Now()
		if _, err := c.Commit(ctx, e); err != nil {
			return 0, err
		}
		all = append(all, time.Since(begin))
	}
	return workload.Summarise(all).P50, nil
}

// checks lets readers ask for the version, as each query does, again and again.
func checks(ctx context.Context, c *catalog.Catalog, reg *prometheus.Registry, readers int, out io.Writer) error {
	before, err := counter(reg, versionChecks)
	if err != nil {
		return err
	}
	const asks = 1000
	took := make([]time.Duration, readers*asks)
	failed := make([]error, readers)
	var all sync.WaitGroup
	for r := range readers {
		all.Go(func() {
			for i := range asks {
				begin := time.Now()
				failed[r] = errors.Join(failed[r], c.Current(ctx))
				took[r*asks+i] = time.Since(begin)
			}
		})
	}
	all.Wait()
	after, err := counter(reg, versionChecks)
	fmt.Fprintf(out, "check of the version, %d readers at once, ms: %.2f; statements a check: %.2f\n", readers, workload.Summarise(took).P50, (after-before)/float64(len(took)))
	return errors.Join(append(failed, err)...)
}

const versionChecks = "herringbone_catalog_version_checks_total"

func counter(reg *prometheus.Registry, name string) (float64, error) {
	families, err := reg.Gather()
	for _, f := range families {
		if f.GetName() == name {
			return f.Metric[0].GetCounter().GetValue(), err
		}
	}
	return 0, errors.Join(err, fmt.Errorf("no metric %s", name))
}

// startOver starts our binary in an empty directory and asks it for one series.
func startOver(ctx context.Context, o SharedOptions, server, dir string, out io.Writer) error {
	p := workload.Herringbone(o.Adapter, fmt.Sprintf("catalog: {url: %q, node: added}\ncache: {prefetch: 0s}\n", o.Postgres)+workload.BucketConfig(server, comparedPrefix))
	p.Args = append(p.Args, "--roles=ingest,query")
	begin := time.Now()
	s, err := p.Start(ctx, dir)
	if err != nil {
		return err
	}
	q := sharedQuestions(o.Load)[1]
	text, err := s.Get(ctx, q.path())
	err = cmp.Or(err, checkNotEmpty(text))
	fmt.Fprintf(out, "a new node's start to the answer to %q, %d files, s: %.2f\n", q.name, o.Files, time.Since(begin).Seconds())
	if err == nil {
		err = countSQL(ctx, s, q, out)
	}
	return errors.Join(err, s.Stop())
}

// countSQL says what statements fetch from the store when there are no copies.
func countSQL(ctx context.Context, node *workload.Server, q question, out io.Writer) error {
	const fetched = `herringbone_object_store_bytes_total{kind="get"}`
	times := fmt.Sprintf(" WHERE time >= '%s' AND time < '%s'", q.from.Format(time.RFC3339), q.to.Format(time.RFC3339))
	const one = ` AND instance = 'node-0000:9100' AND cpu = '0' AND mode = 'user'`
	for _, s := range []struct{ name, where, indexed string }{
		{"one series, by index", one, "true"}, {"one series, by a scan", one, "false"}, {"a metric", "", "true"},
	} {
		if err := os.RemoveAll(filepath.Join(node.Dir, "data", "cache", "objects")); err != nil {
			return err
		}
		before, err := node.Metric(ctx, fetched)
		if err != nil {
			return err
		}
		begin := time.Now()
		form := url.Values{"query": {"SELECT count(*), sum(value) FROM node_cpu_seconds_total" + times + s.where}, "indexed": {s.indexed}, "format": {"csv"}}
		if _, err := node.Get(ctx, "/api/v1/sql?"+form.Encode()); err != nil {
			return err
		}
		took := time.Since(begin)
		after, err := node.Metric(ctx, fetched)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "SQL, sum over a month, %s: %.2f MB fetched, %.0f ms\n", s.name, (after-before)/1e6, workload.Millis(took))
	}
	return nil
}
