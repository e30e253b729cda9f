package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// faultyConfig keeps nothing in memory that would save a request, and gives up soon.
const faultyConfig = `
storage: {page_cache: 1B, index_cache: 0B}
compaction: {interval: 1s, level0_files: 3, level0_age: 0s, lateness: 0s, settle: 0s, late_age: 0s}
`

// faulty is a node whose object store fails, and what is written to it.
type faulty struct {
	*runningNode
	proxy *s3Proxy
	start int64
	count int64 // Writes; the sample of the last one has this value.
}

func newFaulty(t *testing.T) *faulty {
	f := &faulty{proxy: newS3Proxy(t, storagetest.StartS3(t).URL, newRand(t)), start: time.Now().Add(-time.Hour).UnixMilli()}
	changes := strings.NewReplacer("timeout: 5s", "timeout: 3s", "cache: {", "cache: {prefetch: 0s, ")
	f.runningNode = newNode(t, faultyConfig+changes.Replace(overS3(f.proxy.URL, "faulty")))
	f.startReady()
	return f
}

// write must succeed whatever the store does: the log is on the node's disk.
func (f *faulty) write() {
	f.t.Helper()
	f.count++
	d := &sqlData{runningNode: f.runningNode}
	d.send([]sent{{labels: labels.FromStrings("__name__", "written", "host", fmt.Sprint(f.count%7)), points: []point{floatPoint(f.start+f.count, float64(f.count))}}})
}

// loseCopies removes the copies under the running node.
func (f *faulty) loseCopies() {
	f.t.Helper()
	await(f.t, "the copies to be removed", time.Minute, func() error { // The node adds some meanwhile.
		return os.RemoveAll(filepath.Join(f.dir, "cache", "objects"))
	})
}

// ask returns an error if PromQL or SQL has no answer, and fails the test if one has a
// wrong one.
func (f *faulty) ask() error {
	f.t.Helper()
	want := fmt.Sprintf("%d %d", f.count, f.count*(f.count+1)/2)
	at := time.UnixMilli(f.start + f.count)
	var promql []string
	for _, e := range []string{"sum(count_over_time(written[2h]))", "sum(sum_over_time(written[2h]))"} {
		m, err := f.queryRange(e, at, at)
		if err != nil {
			return outage(f.t, err)
		}
		for _, values := range m {
			promql = append(promql, values[0][1])
		}
	}
	if got := strings.Join(promql, " "); got != want {
		f.t.Fatalf("PromQL says %s, want %s", got, want)
	}
	a, err := f.sqlRows("SELECT count(*), sum(value)::BIGINT FROM written", "indexed", fmt.Sprint(f.count%2 == 0))
	if err != nil {
		return outage(f.t, err)
	}
	if got := strings.Trim(fmt.Sprint(a.Rows[0]), "[]"); got != want {
		f.t.Fatalf("SQL says %s, want %s", got, want)
	}
	return nil
}

// outage returns err if it says that the server is at fault.
func outage(t testing.TB, err error) error {
	t.Helper()
	var a *answerError
	if !errors.As(err, &a) || a.status/100 != 5 {
		t.Fatalf("not the error of a store that fails: %v", err)
	}
	return err
}

// TestFaultsOfS3: while the store fails in one way or another, writes succeed and
// answers are right or errors; when it works again, so does everything.
func TestFaultsOfS3(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	f := newFaulty(t)
	for _, fault := range s3Faults {
		f.proxy.set(fault, 0.4)
		answered := 0
		for range 5 {
			f.write()
			if _, err := f.do(http.MethodPost, "/-/flush", "", nil); err != nil {
				_ = outage(t, err)
			}
			f.loseCopies()
			if err := f.ask(); err == nil {
				answered++
			}
		}
		t.Logf("%s: %d requests, %d of 5 questions answered", fault.name, f.proxy.wrong(fault), answered)
		if f.proxy.wrong(fault) == 0 {
			t.Errorf("%s never happened", fault.name)
		}
		f.proxy.set(fault, 0)
		await(t, "the node to recover from: "+fault.name, time.Minute, func() error {
			if _, err := f.do(http.MethodPost, "/-/flush", "", nil); err != nil {
				return err
			}
			f.loseCopies()
			return f.ask()
		})
	}
	f.process.stop()
	f.fsck()
}

// TestKillAfterUpload: the node dies when the store has an object that the catalog does
// not name yet. Nothing is lost and nothing is there twice.
func TestKillAfterUpload(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	f := newFaulty(t)
	for range 5 {
		f.write()
		f.proxy.set(s3Fault{}, 0)
		p := f.process // An upload of it may come to its end when the next process runs.
		f.proxy.killAtPut(p.kill)
		if _, err := f.do(http.MethodPost, "/-/flush", "", nil); err == nil {
			t.Fatal("the flush was to be cut off")
		}
		f.proxy.killAtPut(nil)
		f.startReady()
		if err := f.ask(); err != nil {
			t.Fatal(err)
		}
		f.flush()
		f.loseCopies()
		if err := f.ask(); err != nil {
			t.Fatal(err)
		}
	}
	f.process.stop()
	f.fsck()
}

// TestStartWhileS3IsDown: a node that cannot read the catalog log serves queries with a warning, and flushes when it can.
func TestStartWhileS3IsDown(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	f := newFaulty(t)
	f.write()
	f.process.kill()
	f.proxy.set(s3Fault{"403", s3Status(http.StatusForbidden, "AccessDenied")}, 1)
	f.startReady()
	f.write()
	warns := func() bool {
		return strings.Contains(f.mustDo(http.MethodGet, "/api/v1/query?query=written", "", ""), "cannot check that its catalog")
	}
	if err := f.ask(); err != nil || !warns() {
		t.Fatalf("during the outage: %v, warning: %v", err, warns())
	}
	f.proxy.set(s3Fault{}, 0)
	f.flush()
	if err := f.ask(); err != nil || warns() {
		t.Fatalf("after the outage: %v, warning: %v", err, warns())
	}
}
