package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"time"

	"herringbone/bench/workload"
	"herringbone/storage/series"
)

// This file builds the store of the bucket benchmark, and runs nodes on copies of it.

// bucketStore is a directory with the objects of an S3 server, and the data directory of a stopped node.
type bucketStore struct {
	dir     string
	s3      string // The versitygw binary.
	history workload.History
}

// historyFile describes a store. It is written last, so an interrupted build is never reused.
const historyFile = "history.json"

// openBucketStore returns the store in o.Store. If that directory is empty or missing, a node builds the store first.
func openBucketStore(ctx context.Context, o bucketOptions, binary string, out io.Writer) (*bucketStore, error) {
	s := &bucketStore{dir: o.Store, s3: o.S3, history: o.History}
	for _, p := range podDashboard {
		s.history.Metrics = append(s.history.Metrics, p.metric)
	}
	text, err := os.ReadFile(filepath.Join(s.dir, historyFile))
	if errors.Is(err, fs.ErrNotExist) {
		s.history.End = time.Now().UTC().Truncate(workload.Day).Add(-workload.Day) // All days are closed.
		return s, s.build(ctx, binary, out)
	}
	if err != nil {
		return nil, err
	}
	var stored workload.History
	if err := json.Unmarshal(text, &stored); err != nil {
		return nil, fmt.Errorf("read %s: %w", historyFile, err)
	}
	s.history.End = stored.End
	if !reflect.DeepEqual(stored, s.history) {
		return nil, series.Errorf(series.ErrInvalid, "%s has a different store, built with --days=%d --partitions=%d --seed=%d: use another --store",
			s.dir, stored.Days, stored.Partitions, stored.Seed)
	}
	return s, nil
}

func (s *bucketStore) build(ctx context.Context, binary string, out io.Writer) error {
	if entries, _ := os.ReadDir(s.dir); len(entries) > 0 { // Starting the servers reports any error.
		return series.Errorf(series.ErrInvalid, "%s is not empty, and has no complete store: remove it, or use another --store", s.dir)
	}
	fmt.Fprintf(out, "building %d days in %s\n", s.history.Days, s.dir)
	err := s.withNode(ctx, s.dir, binary, func(n *bucketNode) error {
		if err := n.ingest(ctx, out); err != nil {
			return err
		}
		// Without delays, everything that a node would do within a day is due now.
		return errors.Join(n.Reload(ctx, n.config("level0_age: 0s, settle: 0s, late_age: 0s")), n.Compact(ctx))
	})
	if err != nil {
		return fmt.Errorf("build the store: %w", err)
	}
	return workload.WriteJSON(filepath.Join(s.dir, historyFile), s.history)
}

// withCopy runs f with a node on a temporary copy of the store.
func (s *bucketStore) withCopy(ctx context.Context, binary string, f func(*bucketNode) error) (err error) {
	root, err := os.MkdirTemp(s.dir, "copy-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(root)) }()
	objects, data := filepath.Join(workload.S3Name, "data"), filepath.Join("herringbone", "data")
	// versitygw replaces objects instead of changing them, so the copy can share them. Links also keep their extended attributes.
	if err := linkTree(filepath.Join(root, objects), filepath.Join(s.dir, objects)); err != nil {
		return fmt.Errorf("copy the objects: %w", err)
	}
	if err := os.CopyFS(filepath.Join(root, data), os.DirFS(filepath.Join(s.dir, data))); err != nil {
		return fmt.Errorf("copy the data directory: %w", err)
	}
	return s.withNode(ctx, root, binary, f)
}

// linkTree copies a directory tree with hard links.
func linkTree(to, from string) error {
	return fs.WalkDir(os.DirFS(from), ".", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir():
			return os.MkdirAll(filepath.Join(to, path), 0o755)
		default:
			return os.Link(filepath.Join(from, path), filepath.Join(to, path))
		}
	})
}

// withNode runs f with an S3 server, a proxy and a node, whose files are below root. It leaves no cache behind.
func (s *bucketStore) withNode(ctx context.Context, root, binary string, f func(*bucketNode) error) (err error) {
	s3, err := workload.StartS3(ctx, s.s3, root)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s3.Stop()) }()
	proxy, err := workload.StartProxy(s3.Base)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, proxy.Close()) }()
	n := &bucketNode{history: s.history, proxy: proxy, client: workload.NewClient(dashboardConnections, 0), age: time.Since(s.history.End)}
	defer n.client.CloseIdleConnections()
	if n.Server, err = workload.Herringbone(binary, n.config("")).Start(ctx, root); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.stop()) }()
	return f(n)
}

// bucketNode is a node whose bucket is behind a proxy.
type bucketNode struct {
	*workload.Server
	history workload.History
	proxy   *workload.Proxy
	client  *http.Client
	age     time.Duration // Of the newest sample.
	rules   string        // The retention rules, in YAML.
}

// config returns the node's configuration, with additional settings in the compaction block.
//
// Periods count from the end of the history, so that they cover the same samples whenever the store is used.
// Scrubbing is disabled because it reads all files, which would count as the cost of queries.
func (n *bucketNode) config(compaction string) string {
	h := n.history
	return workload.BucketConfig(n.proxy.URL, "store") + fmt.Sprintf(`
runtime: {memory_limit: 8GiB}
scrub: {rate: 0B}
cache: {prefetch: 0s}
storage:
  partition_tags: {default: [{label: __name__, buckets: %d}]}
  retention: %s
  retention_rules: [%s]
downsampling: [{match: '{__name__=~"container_cpu_.*"}', resolution: 1h, after: %s}]
compaction: {units: [], duty_under_load: 1, %s}
`, h.Partitions, n.period(h.Days+35), n.rules, n.period(h.Days/4), compaction)
}

// period returns the duration that covers the last days of the history.
func (n *bucketNode) period(days int) string { return fmt.Sprintf("%dh", int(n.age.Hours())+24*days) }

// daysPerFlush is the most days for which a flush writes one file per day and partition, however few samples they have.
const daysPerFlush = 4

func (n *bucketNode) ingest(ctx context.Context, out io.Writer) error {
	sender := workload.NewSender(n.client, n.WriteTarget().URL, workload.DefaultShape())
	days := 0
	for requests := range n.history.Requests() {
		for _, request := range requests {
			if err := sender.Send(ctx, request); err != nil {
				return fmt.Errorf("write day %d: %w", days, err)
			}
		}
		days++
		if days%daysPerFlush == 0 {
			if err := n.Flush(ctx); err != nil {
				return err
			}
		}
		if days%30 == 0 {
			fmt.Fprintf(out, "  %d days written\n", days)
		}
	}
	return n.Flush(ctx)
}

// addRetentionRule keeps the matching series for a twelfth of the history, which is a month of a year.
func (n *bucketNode) addRetentionRule(ctx context.Context, selector string) error {
	n.rules = fmt.Sprintf("{match: '%s', keep: %s}", selector, n.period(max(2, n.history.Days/12)))
	if err := n.Reload(ctx, n.config("")); err != nil {
		return err
	}
	return n.Post(ctx, "/-/expire")
}

// delete deletes the matching series, without a time range.
func (n *bucketNode) delete(ctx context.Context, selector string) error {
	return n.Post(ctx, "/api/v1/admin/tsdb/delete_series?"+url.Values{"match[]": {selector}}.Encode())
}

// stop stops the node and empties its cache.
func (n *bucketNode) stop() error {
	return errors.Join(n.Stop(), os.RemoveAll(filepath.Join(n.Dir, "data", "cache")))
}

// restartCold restarts the node with an empty cache, and with additional settings in the compaction block.
func (n *bucketNode) restartCold(ctx context.Context, compaction string) error {
	if err := n.stop(); err != nil {
		return err
	}
	n.Peer.Config = n.config(compaction)
	_, err := n.Restart(ctx)
	return err
}

// storedFile is a row of system.files.
type storedFile struct {
	Name             string
	Bytes            int64
	MinTime, MaxTime int64
}

// files returns the live files by name.
func (n *bucketNode) files(ctx context.Context) (map[string]storedFile, error) {
	var rows []storedFile
	err := querySQL(ctx, n, "SELECT name, bytes, epoch_ms(min_time) AS mintime, epoch_ms(max_time) AS maxtime FROM system.files", &rows)
	files := map[string]storedFile{}
	for _, f := range rows {
		files[f.Name] = f
	}
	return files, err
}

// querySQL appends the rows of a statement's result to rows.
func querySQL[Row any](ctx context.Context, n *bucketNode, statement string, rows *[]Row) error {
	form := url.Values{"query": {statement}, "format": {"jsonl"}}
	body, err := workload.Open(ctx, n.client, http.MethodPost, n.Base+"/api/v1/sql", "application/x-www-form-urlencoded", strings.NewReader(form.Encode()))
	if err != nil {
		return fmt.Errorf("query %.200s: %w", statement, err)
	}
	defer body.Close()
	for decoder := json.NewDecoder(body); ; {
		var row Row
		err := decoder.Decode(&row)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read the result of %s: %w", statement, err)
		}
		*rows = append(*rows, row)
	}
}
