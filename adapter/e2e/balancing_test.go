package e2e

import (
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"herringbone/adapter/config"
	"herringbone/internal/tier"
)

// balancedMocks starts the balancer before three servers that answer with h, and are ready as long
// as it says so.
func balancedMocks(t *testing.T, text string, h http.HandlerFunc) (balancer, state *server) {
	t.Helper()
	var nodes []string
	for range 3 {
		s := httptest.NewServer(alwaysHealthy(h))
		t.Cleanup(s.Close)
		nodes = append(nodes, strings.TrimPrefix(s.URL, "http://"))
	}
	balancer, state = newBalancer(t, text, nodes...)
	balancer.startReady()
	return balancer, state
}

// alwaysHealthy responds to liveness checks and passes all other requests to h.
func alwaysHealthy(h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/-/healthy" {
			h(w, r)
		}
	}
}

// localAddress is that of the mock which was asked.
func localAddress(r *http.Request) string {
	return r.Context().Value(http.LocalAddrContextKey).(net.Addr).String()
}

// TestBalancerRepeats: a write that a node fails goes to the others, a query to one other, and a
// statement of SQL to none: what was too much for one node is not given to all.
func TestBalancerRepeats(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	first, second, _ := strings.Cut(balancerConfig(t), "\nfrontend ")
	// Only the requests that never end get a short timeout, which any other could exceed on a busy machine.
	const shorten = "\n    http-request set-timeout server 300ms if { urlp(query) -m str long }"
	text := first + "\nfrontend " + strings.ReplaceAll(second, "\n    retries ", shorten+"\n    retries ")
	var mu sync.Mutex
	asked, want := map[string]int{}, map[string]int{}
	balancer, state := balancedMocks(t, text, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/-/ready" {
			return
		}
		mu.Lock()
		asked[r.URL.RequestURI()]++
		mu.Unlock()
		switch r.FormValue("query") {
		case "refused":
			w.WriteHeader(http.StatusServiceUnavailable)
		case "long":
			<-r.Context().Done()
		case "deadly":
			panic(http.ErrAbortHandler)
		}
	})
	sendsTo(t, state, 3, 3)
	for _, c := range []struct {
		path, query string
		nodes       int
	}{
		{"/api/v1/sql", "refused", 1},
		{"/api/v1/sql", "long", 1},
		{"/api/v1/sql", "deadly", 1},
		{"/api/v1/sql/read", "refused", 1},
		{"/api/v1/sql/read", "deadly", 1},
		{"/api/v1/query", "refused", 2},
		{"/api/v1/query", "long", 1},
		{"/api/v1/query", "deadly", 2},
		{"/api/v1/write", "refused", 4},
		{"/api/v1/write", "long", 4},
		{"/api/v1/write", "deadly", 4},
	} {
		target := c.path + "?query=" + c.query
		want[target] = c.nodes
		// By POST, which Go's client itself does not repeat.
		resp, err := balancer.client.PostForm(balancer.url(target), url.Values{"query": {c.query}})
		if err == nil {
			resp.Body.Close()
			if resp.StatusCode < 500 {
				t.Errorf("%s %s: %s", c.path, c.query, resp.Status)
			}
		}
	}
	// A mock can get to a request after the balancer has given it up.
	await(t, "the mocks to see all attempts", time.Minute, func() error {
		mu.Lock()
		defer mu.Unlock()
		if !maps.Equal(asked, want) {
			return fmt.Errorf("attempts %v, want %v", asked, want)
		}
		return nil
	})
}

// TestBalancerRetriesAfterNodeGoesDown covers a query that has used its retry when HAProxy aborts it. That also
// happens if a node is marked down between a failed connection and the retry, which a test cannot time.
func TestBalancerRetriesAfterNodeGoesDown(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	var attempts atomic.Int64
	var down atomic.Value // The address of the node that gets the second attempt.
	balancer, state := balancedMocks(t, balancerConfig(t), func(w http.ResponseWriter, r *http.Request) {
		if down.Load() == localAddress(r) {
			panic(http.ErrAbortHandler)
		}
		if r.FormValue("query") == "" {
			return
		}
		switch attempts.Add(1) {
		case 1:
			w.WriteHeader(http.StatusServiceUnavailable)
		case 2:
			down.Store(localAddress(r))
			<-r.Context().Done()
		}
	})
	sendsTo(t, state, 3, 3)
	resp, err := balancer.client.PostForm(balancer.url("/api/v1/query"), url.Values{"query": {"up"}})
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK || attempts.Load() != 3 {
		t.Errorf("%s after %d attempts, want 200 after 3", resp.Status, attempts.Load())
	}
}

// TestBalancerRetriesOnAnotherNode checks that a retry avoids the node that has failed, although it is the least busy.
func TestBalancerRetriesOnAnotherNode(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	var failing atomic.Value // The address of the idle node.
	began := make(chan struct{})
	balancer, state := balancedMocks(t, balancerConfig(t), func(_ http.ResponseWriter, r *http.Request) {
		switch r.FormValue("query") {
		case "long":
			began <- struct{}{}
			<-t.Context().Done()
		case "up":
			failing.CompareAndSwap(nil, localAddress(r))
			if failing.Load() == localAddress(r) {
				panic(http.ErrAbortHandler)
			}
		}
	})
	sendsTo(t, state, 3, 3)
	var busy sync.WaitGroup
	t.Cleanup(busy.Wait)
	for range 2 {
		busy.Go(func() { _, _ = balancer.get("/api/v1/query?query=long") })
		<-began
	}
	resp, err := balancer.client.PostForm(balancer.url("/api/v1/query"), url.Values{"query": {"up"}})
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Error(resp.Status)
	}
}

// TestBalancerWaitsForReadiness: one late answer of a node that is busy does not take it out.
func TestBalancerWaitsForReadiness(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	var busy atomic.Value // The address of the node that is asked first.
	var checks atomic.Int64
	next, looked := make(chan struct{}), make(chan struct{})
	_, state := balancedMocks(t, balancerConfig(t), func(_ http.ResponseWriter, r *http.Request) {
		node := localAddress(r)
		if r.FormValue("for") != "queries" {
			return
		}
		busy.CompareAndSwap(nil, node)
		if busy.Load() != node {
			return
		}
		switch checks.Add(1) {
		case 3:
			<-r.Context().Done() // The balancer waits no longer.
		case 4:
			close(next)
			<-looked
		}
	})
	<-next
	got, err := state.get("/")
	close(looked)
	if err != nil || string(got) != "3,3" {
		t.Errorf("the balancer sends to %s nodes, %v", got, err)
	}
}

// moody is mocks, each of which is ready for what it says.
type moody struct {
	mu    sync.Mutex
	not   map[string][]string // What a node is not ready for, by its address.
	nodes []string
	long  chan struct{} // Holds "long" up.
	began chan struct{}
}

func (m *moody) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	node := localAddress(r)
	m.mu.Lock()
	refused := slices.Contains(m.not[node], r.FormValue("for"))
	if !slices.Contains(m.nodes, node) {
		m.nodes = append(m.nodes, node)
	}
	m.mu.Unlock()
	if refused {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	if r.FormValue("query") == "long" {
		m.began <- struct{}{}
		<-m.long
	}
	fmt.Fprint(w, node)
}

// refuse lets nodes not be ready for something from now on.
func (m *moody) refuse(what string, nodes ...string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, n := range nodes {
		m.not[n] = append(m.not[n], what)
	}
}

// TestBalancerAsksSeparately: a node that is not ready for queries gets writes, and the other way
// round. What it has begun it finishes, and where no node is ready, one is asked all the same.
func TestBalancerAsksSeparately(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	m := &moody{not: map[string][]string{}, long: make(chan struct{}), began: make(chan struct{})}
	balancer, state := balancedMocks(t, balancerConfig(t), m.ServeHTTP)
	sendsTo(t, state, 3, 3)
	answers := make(chan string)
	for range 3 { // One on each node.
		go func() {
			resp, err := balancer.client.PostForm(balancer.url("/api/v1/sql"), url.Values{"query": {"long"}})
			if err != nil {
				answers <- err.Error()
				return
			}
			defer resp.Body.Close()
			text, err := io.ReadAll(resp.Body)
			answers <- fmt.Sprint(string(text), err)
		}()
		<-m.began
	}
	who := func(path string) (nodes []string) {
		for range 9 {
			text, err := balancer.get(path)
			if err != nil {
				t.Errorf("%s: %v", path, err)
			}
			if !slices.Contains(nodes, string(text)) {
				nodes = append(nodes, string(text))
			}
		}
		return nodes
	}
	m.refuse("queries", m.nodes[:2]...)
	m.refuse("writes", m.nodes[2])
	sendsTo(t, state, 2, 1)
	if got := who("/api/v1/query"); !slices.Equal(got, m.nodes[2:]) {
		t.Errorf("queries went to %v of %v", got, m.nodes)
	}
	if got := who("/api/v1/write"); len(got) != 2 || slices.Contains(got, m.nodes[2]) {
		t.Errorf("writes went to %v of %v", got, m.nodes)
	}
	m.refuse("queries", m.nodes[2])
	m.refuse("writes", m.nodes[:2]...)
	for _, path := range []string{"/api/v1/query", "/api/v1/write"} {
		await(t, path+" to be answered by all", time.Minute, func() error {
			if got := who(path); len(got) != len(m.nodes) {
				return fmt.Errorf("it is by %v", got)
			}
			return nil
		})
	}
	close(m.long)
	for range 3 {
		if a := <-answers; !strings.HasSuffix(a, "<nil>") {
			t.Errorf("a statement that had begun: %s", a)
		}
	}
}

// TestBalancerBounds: the balancer waits longer than the longest query and statement take, and its
// buffers have a bound.
func TestBalancerBounds(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	text := balancerConfig(t)
	value := func(pattern string) string {
		m := regexp.MustCompile(`(?ms)` + pattern + ` (\S+)`).FindStringSubmatch(text)
		if m == nil {
			t.Fatalf("no %s", pattern)
		}
		return m[1]
	}
	defaults := config.Default()
	for pattern, longest := range map[string]config.Duration{
		`^listen herringbone$.*?^ +timeout server`:               defaults.SQL.MaxTimeout,
		`^backend queries$.*?^ +timeout server`:                  defaults.Query.Timeout,
		`^backend queries$.*?^ +http-request set-timeout server`: defaults.SQL.MaxTimeout,
	} {
		if patience, err := time.ParseDuration(value(pattern)); err != nil || patience <= time.Duration(longest) {
			t.Errorf("the balancer waits %v, %v; it may take %v", patience, err, longest)
		}
	}
	size, err := strconv.Atoi(value("^ +tune.bufsize"))
	if err != nil {
		t.Fatal(err)
	}
	connections, err := strconv.Atoi(value("^ +maxconn"))
	if err != nil {
		t.Fatal(err)
	}
	// One for the request, one for the answer and one to repeat the request.
	if most := 3 * size * connections; most > 1<<30 {
		t.Errorf("buffers may take %s", fmt.Sprint(most>>20, " MiB"))
	}
}
