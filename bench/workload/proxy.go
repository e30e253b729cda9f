package workload

import (
	"errors"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"herringbone/internal/work"
)

// Proxy is an HTTP proxy in front of an S3 server. It can delay every request, and counts the reads of Parquet files.
// Other requests are not counted, because a node also polls the bucket while it is idle.
type Proxy struct {
	URL string

	server    *http.Server
	transport *http.Transport
	served    chan error

	mu    sync.Mutex // Guards the fields below, and those of each read.
	delay time.Duration
	reads []*objectRead
}

// objectRead is one GET or HEAD request.
type objectRead struct {
	target     readTarget
	start, end time.Time
	bytes      int64
}

// readTarget is what a request reads: its path and its Range header.
type readTarget struct{ path, byteRange string }

// Traffic sums up the reads during a period.
type Traffic struct {
	Requests int   `json:"requests"`
	Bytes    int64 `json:"bytes"`
	// Files is the number of different files that were read.
	Files int `json:"files"`
	// RoundTrips is the length of the longest chain of requests in which each starts after the previous one has ended.
	RoundTrips int `json:"round_trips"`
	// Repeated is the number of requests for a range that was also read in the previous period, or since then.
	Repeated int `json:"repeated"`
}

// StartProxy starts a proxy for a server on a loopback port. Close must be called.
func StartProxy(server string) (*Proxy, error) {
	target, err := url.Parse(server)
	if err != nil {
		return nil, err
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	p := &Proxy{
		URL:       "http://" + listener.Addr().String(),
		transport: &http.Transport{MaxIdleConnsPerHost: 1024, DisableCompression: true},
		served:    make(chan error, 1),
	}
	forward := &httputil.ReverseProxy{
		// The Host header stays as it is, because the request's signature covers it.
		Rewrite:    func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = target.Scheme, target.Host },
		Transport:  p.transport,
		BufferPool: &copyBuffers{},
		// The default handler would log every request that the node cancels.
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			http.Error(w, err.Error(), http.StatusBadGateway)
		},
	}
	p.server = &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w, delay := p.begin(w, r)
		if work.Sleep(r.Context(), delay) == nil {
			forward.ServeHTTP(w, r)
		}
	})}
	go func() { p.served <- p.server.Serve(listener) }()
	return p, nil
}

// Close stops the proxy and closes its connections.
func (p *Proxy) Close() error {
	err := p.server.Close()
	p.transport.CloseIdleConnections()
	if served := <-p.served; !errors.Is(served, http.ErrServerClosed) {
		return served
	}
	return err
}

// Measure delays each request while f runs, and returns the reads that started during that time.
func (p *Proxy) Measure(delay time.Duration, f func() error) (Traffic, error) {
	p.mu.Lock()
	earlier := p.reads
	p.delay, p.reads = delay, nil
	p.mu.Unlock()

	err := f()

	p.mu.Lock()
	defer p.mu.Unlock()
	p.delay = 0
	t := sumReads(p.reads)
	t.Repeated = countRepeated(p.reads, earlier)
	return t, err
}

// begin records the start of a request. It returns the writer for the response, and the delay.
func (p *Proxy) begin(w http.ResponseWriter, r *http.Request) (http.ResponseWriter, time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
	if !isRead || !strings.HasSuffix(r.URL.Path, ".parquet") {
		return w, p.delay
	}
	now := time.Now()
	read := &objectRead{target: readTarget{r.URL.Path, r.Header.Get("Range")}, start: now, end: now.Add(p.delay)}
	p.reads = append(p.reads, read)
	return &recordingWriter{ResponseWriter: w, proxy: p, read: read}, p.delay
}

// recordingWriter updates a read before each write, and not after the handler has returned. By then, the client could
// have sent its next request, and the two would appear to overlap.
type recordingWriter struct {
	http.ResponseWriter
	proxy *Proxy
	read  *objectRead
}

func (w *recordingWriter) WriteHeader(status int) {
	w.record(0)
	w.ResponseWriter.WriteHeader(status)
}

func (w *recordingWriter) Write(b []byte) (int, error) {
	w.record(len(b))
	return w.ResponseWriter.Write(b)
}

func (w *recordingWriter) record(bytes int) {
	w.proxy.mu.Lock()
	defer w.proxy.mu.Unlock()
	w.read.end = time.Now()
	w.read.bytes += int64(bytes)
}

// sumReads finds the longest chain greedily: the next link is always the possible read that ends first.
func sumReads(reads []*objectRead) Traffic {
	slices.SortFunc(reads, func(a, b *objectRead) int { return a.end.Compare(b.end) })
	t := Traffic{Requests: len(reads)}
	var chainEnd time.Time
	files := map[string]bool{}
	for _, r := range reads {
		files[r.target.path] = true
		t.Bytes += r.bytes
		if !r.start.Before(chainEnd) {
			t.RoundTrips++
			chainEnd = r.end
		}
	}
	t.Files = len(files)
	return t
}

func countRepeated(reads, earlier []*objectRead) int {
	seen := make(map[readTarget]bool, len(earlier))
	for _, r := range earlier {
		seen[r.target] = true
	}
	n := 0
	for _, r := range reads {
		if seen[r.target] {
			n++
		}
	}
	return n
}

// copyBuffers saves the proxy an allocation per request. It competes with the node for the CPU.
type copyBuffers struct{ pool sync.Pool }

const copyBufferSize = 32 << 10

func (c *copyBuffers) Get() []byte {
	if b, ok := c.pool.Get().(*[copyBufferSize]byte); ok {
		return b[:]
	}
	return make([]byte, copyBufferSize)
}

func (c *copyBuffers) Put(b []byte) { c.pool.Put((*[copyBufferSize]byte)(b)) }
