package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"herringbone/bench/workload"
	"herringbone/bench/workloadtest"
	"herringbone/storage/series"
)

// receiver is a remote-write endpoint that remembers what it took.
type receiver struct {
	// refuse answers instead of the receiver if it returns true.
	refuse func(w http.ResponseWriter, r *http.Request, request int) bool

	mu       sync.Mutex // Guards the fields below.
	got      map[string][]workloadtest.Stamp
	requests int
	flushes  int
	problems []string
}

func (rc *receiver) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if r.URL.Path == "/flush" {
		rc.flushes++
		return
	}
	rc.requests++
	if rc.refuse != nil && rc.refuse(w, r, rc.requests) {
		return
	}
	want := http.Header{}
	workload.SetWriteHeaders(want)
	for k := range want {
		if r.Header.Get(k) != want.Get(k) {
			rc.problems = append(rc.problems, fmt.Sprintf("header %s is %q", k, r.Header.Get(k)))
		}
	}
	packed, err := io.ReadAll(r.Body)
	if err != nil {
		rc.problems = append(rc.problems, err.Error())
	}
	if _, err := workloadtest.Collect(rc.got, packed); err != nil {
		rc.problems = append(rc.problems, err.Error())
	}
	w.WriteHeader(http.StatusNoContent)
}

func serve(t *testing.T) (*receiver, string) {
	t.Helper()
	rc := &receiver{got: map[string][]workloadtest.Stamp{}}
	s := httptest.NewServer(rc)
	t.Cleanup(s.Close)
	return rc, s.URL
}

func testLoad() workload.Load {
	return workload.Load{Series: 230, Start: time.Date(2026, 1, 2, 3, 4, 0, 0, time.UTC), Duration: 5 * time.Minute, Step: 15 * time.Second, Seed: 7}
}

func testWrite(urls ...string) writeOptions {
	o := defaultWriteOptions()
	o.Load, o.Shape.Connections, o.Shape.SamplesPerRequest = testLoad(), 4, 100
	o.Settle = 0
	for i, u := range urls {
		o.Targets = append(o.Targets, workload.Target{Name: fmt.Sprint("t", i), URL: u + "/api/v1/write"})
	}
	return o
}

func write(ctx context.Context, o writeOptions) error {
	return writeLoad(ctx, &o)
}

// samplesOf lists the samples of a load by label set, in order.
func samplesOf(t *testing.T, l workload.Load) map[string][]workloadtest.Stamp {
	t.Helper()
	return firstRequest(t, l, int(l.Samples()))
}

// firstSeries is the label set that a load begins with.
func firstSeries(t *testing.T, l workload.Load) string {
	t.Helper()
	for key := range firstRequest(t, l, 1) {
		return key
	}
	t.Fatal("the load is empty")
	return ""
}

// firstRequest decodes the first request of a load, which has up to size samples.
func firstRequest(t *testing.T, l workload.Load, size int) map[string][]workloadtest.Stamp {
	t.Helper()
	r, _ := l.Feeds(workload.Shape{Connections: 1, SamplesPerRequest: size})[0].Next(l.Steps())
	all := map[string][]workloadtest.Stamp{}
	if _, err := workloadtest.Collect(all, r.Bytes); err != nil {
		t.Fatal(err)
	}
	return all
}

func TestWriteDeliversEverySampleInOrder(t *testing.T) {
	for _, slices := range []int{1, 3} {
		t.Run(fmt.Sprintf("slices=%d", slices), func(t *testing.T) {
			a, urlA := serve(t)
			b, urlB := serve(t)
			o := testWrite(urlA, urlB)
			o.Slices = slices
			if err := write(context.Background(), o); err != nil {
				t.Fatal(err)
			}
			for _, rc := range []*receiver{a, b} {
				if diff := cmp.Diff(samplesOf(t, o.Load), rc.got); diff != "" {
					t.Errorf("wrong samples (-want +got):\n%s", diff)
				}
				if len(rc.problems) > 0 {
					t.Errorf("requests were wrong: %q", rc.problems)
				}
			}
		})
	}
}

func TestWriteEndsWithOneFlush(t *testing.T) {
	rc, url := serve(t)
	o := testWrite(url)
	o.Targets[0].After = url + "/flush"
	if err := write(t.Context(), o); err != nil || rc.flushes != 1 {
		t.Errorf("%d flushes, error %v", rc.flushes, err)
	}
}

func TestWriteRetriesOverload(t *testing.T) {
	for _, status := range []int{http.StatusServiceUnavailable, http.StatusTooManyRequests, http.StatusInternalServerError} {
		rc, url := serve(t)
		refused := 0
		rc.refuse = func(w http.ResponseWriter, _ *http.Request, request int) bool {
			if request%5 != 0 {
				return false
			}
			refused++
			w.WriteHeader(status)
			return true
		}
		o := testWrite(url)
		if err := write(context.Background(), o); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(samplesOf(t, o.Load), rc.got); diff != "" || refused == 0 {
			t.Errorf("%d: %d requests were refused, wrong samples (-want +got):\n%s", status, refused, diff)
		}
	}
}

func TestRetriesAreBounded(t *testing.T) {
	rc, url := serve(t)
	rc.refuse = func(w http.ResponseWriter, _ *http.Request, _ int) bool {
		http.Error(w, "too busy", http.StatusServiceUnavailable)
		return true
	}
	o := testWrite(url)
	o.Shape.Connections, o.Shape.Retries = 1, 2
	err := write(context.Background(), o)
	if err == nil || !strings.Contains(err.Error(), "too busy") || rc.requests != 3 {
		t.Errorf("%d requests, error %v", rc.requests, err)
	}
}

func TestRetryAfterIsHonoured(t *testing.T) {
	rc, url := serve(t)
	rc.refuse = func(w http.ResponseWriter, _ *http.Request, request int) bool {
		if request != 1 {
			return false
		}
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(http.StatusServiceUnavailable)
		return true
	}
	o := testWrite(url)
	o.Shape.Connections = 1
	begin := time.Now()
	if err := write(context.Background(), o); err != nil {
		t.Fatal(err)
	}
	if took := time.Since(begin); took < time.Second {
		t.Errorf("the run took %v, a retry was due after 1s", took)
	}
}

func TestRefusalEndsTheTargetAndNotTheRun(t *testing.T) {
	bad, urlBad := serve(t)
	bad.refuse = func(w http.ResponseWriter, _ *http.Request, request int) bool {
		if request < 3 {
			return false
		}
		http.Error(w, "out of order sample", http.StatusBadRequest)
		return true
	}
	good, urlGood := serve(t)
	o := testWrite(urlBad, urlGood)
	err := write(context.Background(), o)
	if !errors.Is(err, series.ErrInvalid) || !strings.Contains(err.Error(), "out of order sample") {
		t.Errorf("error %v", err)
	}
	if bad.requests > 3+o.Shape.Connections {
		t.Errorf("%d requests after a refusal", bad.requests-3)
	}
	if diff := cmp.Diff(samplesOf(t, o.Load), good.got); diff != "" {
		t.Errorf("wrong samples at the other target (-want +got):\n%s", diff)
	}
}

// TestConnectionsStayTogether holds the first request of one connection back
// and wants that the others stop at the permitted distance.
func TestConnectionsStayTogether(t *testing.T) {
	o := testWrite()
	o.Shape.MaxSkew = time.Minute
	limit := o.Load.Start.Add(o.Shape.MaxSkew + 2*o.Load.Step).UnixMilli()
	held := firstSeries(t, o.Load)
	tooFar := make(chan struct{})
	var once, far sync.Once
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		packed, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		got := map[string][]workloadtest.Stamp{}
		if _, err := workloadtest.Collect(got, packed); err != nil {
			t.Error(err)
		}
		if _, ok := got[held]; ok {
			once.Do(func() {
				select {
				case <-tooFar:
					t.Error("a connection ran ahead of the slowest")
				case <-time.After(300 * time.Millisecond):
				}
			})
		}
		for _, stamps := range got {
			if stamps[0].T > limit {
				far.Do(func() { close(tooFar) })
			}
		}
	}))
	defer s.Close()
	o.Targets = []workload.Target{{Name: "x", URL: s.URL}}
	if err := write(context.Background(), o); err != nil {
		t.Fatal(err)
	}
}

func TestTargetsTakeTurns(t *testing.T) {
	var mu sync.Mutex
	var turns []string
	o := testWrite()
	o.Slices = 4
	for _, name := range []string{"a", "b"} {
		s := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			mu.Lock()
			defer mu.Unlock()
			if len(turns) == 0 || turns[len(turns)-1] != name {
				turns = append(turns, name)
			}
		}))
		defer s.Close()
		o.Targets = append(o.Targets, workload.Target{Name: name, URL: s.URL})
	}
	if err := write(context.Background(), o); err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(turns, ""); got != "abababab" {
		t.Errorf("turns are %s", got)
	}
}

func TestRedirectsAreNotFollowed(t *testing.T) {
	rc, url := serve(t)
	s := httptest.NewServer(http.RedirectHandler(url, http.StatusTemporaryRedirect))
	defer s.Close()
	if err := write(context.Background(), testWrite(s.URL)); !errors.Is(err, series.ErrInvalid) {
		t.Errorf("error %v", err)
	}
	if rc.requests != 0 {
		t.Errorf("%d requests went on to where the redirect led", rc.requests)
	}
}

func TestFlushThatFailsIsAnError(t *testing.T) {
	_, url := serve(t)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "disk full", http.StatusInternalServerError)
	}))
	defer s.Close()
	o := testWrite(url)
	o.Targets[0].After = s.URL
	if err := write(context.Background(), o); err == nil || !strings.Contains(err.Error(), "disk full") {
		t.Errorf("error %v", err)
	}
}

func TestWriteIsBoundedInTime(t *testing.T) {
	rc, url := serve(t)
	rc.refuse = func(w http.ResponseWriter, _ *http.Request, _ int) bool {
		w.Header().Set("Retry-After", "3600")
		w.WriteHeader(http.StatusServiceUnavailable)
		return true
	}
	o := testWrite(url)
	o.Timeout = 300 * time.Millisecond
	if err := write(context.Background(), o); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("error %v", err)
	}
}

func TestWriteEndsWithItsContext(t *testing.T) {
	entered := make(chan struct{}, 16)
	hang := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		entered <- struct{}{}
		<-r.Context().Done()
	}))
	defer hang.Close()
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		<-entered
		cancel()
	}()
	if err := write(ctx, testWrite(hang.URL)); !errors.Is(err, context.Canceled) {
		t.Errorf("error %v", err)
	}
}
