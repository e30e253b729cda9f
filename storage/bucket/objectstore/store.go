// Package objectstore makes requests to an object store that may be slow, refuse,
// or be away: S3 and its like.
//
// A Client makes single requests. Store, which is what others use, repeats those that
// may succeed the second time, bounds how many run at once and how long a caller
// waits, and stops asking a store that is down until it answers again. It also finds
// out what became of an upload whose answer was lost.
//
// The clients below are the stores' own libraries, or their HTTP interface, and not thanos'
// objstore: an upload must not replace an object (If-None-Match, also at the end of a multipart
// upload), and its parts are repeated one by one.
package objectstore

import (
	"context"
	cryptorand "crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/human"
	"herringbone/internal/instrument"
	"herringbone/storage/bucket"
	"herringbone/storage/series"
)

// Options steer a Store. Default has values for all.
type Options struct {
	// Patience is how long one call may take with all its tries, and a large object's
	// upload for each of its parts. Time in which data arrives does not count.
	Patience time.Duration
	// Requests is how many run at once; others wait.
	Requests int
	// PartBytes is the size of the parts that larger objects are uploaded in.
	PartBytes int64
	// Renew returns a client with credentials that changed since it was called last, or nil if
	// none did. It is asked when the store refuses a request, by one goroutine at a time. It
	// may be nil.
	Renew func() (Client, error)
}

// Default are options for a store in the same region.
func Default() Options {
	return Options{Patience: 30 * time.Second, Requests: 128, PartBytes: 16 << 20}
}

// Validate names the first option that cannot work.
func (o Options) Validate() error {
	switch {
	case o.Patience <= 0:
		return errors.New("object store: Patience must be above 0")
	case o.Requests < 1:
		return errors.New("object store: Requests must be at least 1")
	case o.PartBytes < 5<<20:
		return errors.New("object store: PartBytes must be at least 5 MiB, the S3 minimum")
	}
	return nil
}

// Store asks a Client, with tries, bounds and a breaker.
//
// Concurrency: every method may be called from any goroutine.
//
// Errors: those of Client that are final, ErrUnavailable for the rest, and the
// context's.
type Store struct {
	current atomic.Pointer[Client]
	renewal sync.Mutex // Held while Options.Renew is asked.
	options Options
	// A store that is full fails writes and still serves reads, so failed writes do not count in readBreaker, which only reads obey.
	breaker, readBreaker breaker
	slots                chan struct{}
	metrics              *metrics

	failedReads, failedUploads failureRun // See Outage.

	lastReceived atomic.Pointer[time.Time]   // When any download last made progress.
	queued       atomic.Pointer[func() bool] // See YieldTo.
	uploadTime   atomic.Int64                // See linkShare.
}

// New returns a store over c. reg may be nil.
func New(c Client, o Options, reg prometheus.Registerer) (*Store, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	s := &Store{options: o, breaker: breaker{timeout: o.Patience}, readBreaker: breaker{timeout: o.Patience}, slots: make(chan struct{}, o.Requests)}
	s.current.Store(&c)
	s.metrics = newMetrics(reg, func() bool { return s.Outage() != nil })
	return s, nil
}

func (s *Store) client() Client { return *s.current.Load() }

// renewed reports whether there is another client than the one that was refused.
func (s *Store) renewed(refused *Client) bool {
	s.renewal.Lock()
	defer s.renewal.Unlock()
	if s.current.Load() != refused {
		return true
	}
	if s.options.Renew == nil {
		return false
	}
	c, err := s.options.Renew()
	if err != nil || c == nil {
		return false // The refusal says more.
	}
	s.current.Store(&c)
	return true
}

// Requests is how many requests were made.
func (s *Store) Requests() int64 { return s.metrics.all.Load() }

// Concurrency is Options.Requests.
func (s *Store) Concurrency() int { return cap(s.slots) }

// Get fills p with the object's bytes from offset off on, and returns the size of the
// whole object.
func (s *Store) Get(ctx context.Context, name string, p []byte, off int64) (size int64, err error) {
	err = s.try(ctx, "get", name, len(p), func(ctx context.Context) (err error) {
		size, err = s.client().Get(ctx, name, p, off)
		return err
	})
	return size, err
}

// CopyFrom is that of bucket.Remote, for what another Store has with the same server. It asks once: whoever then copies
// the bytes tries again when the server is busy.
func (s *Store) CopyFrom(ctx context.Context, from any, name string, size int64, sha256 [32]byte) (bool, error) {
	other, ok := from.(*Store)
	if !ok {
		return false, nil
	}
	if _, err := s.Stat(ctx, name); !errors.Is(err, bucket.ErrNotFound) {
		return err == nil, err
	}
	longer := time.Duration(size) * time.Second / slowest
	err := s.newCall("copy", 0, longer, func(ctx context.Context) error {
		return s.client().Copy(ctx, other.client(), name, sha256)
	}).attempt(ctx, 0)
	switch {
	case errors.Is(err, errOtherCopy):
		return false, s.Delete(ctx, name)
	case err == nil || errors.Is(err, bucket.ErrExists):
		return true, nil
	}
	return false, ctx.Err()
}

// Stat describes an object.
func (s *Store) Stat(ctx context.Context, name string) (info bucket.Info, err error) {
	info, _, err = s.stat(ctx, name)
	return info, err
}

func (s *Store) stat(ctx context.Context, name string) (info bucket.Info, writer string, err error) {
	err = s.try(ctx, "head", name, 0, func(ctx context.Context) (err error) {
		info, writer, err = s.client().Stat(ctx, name)
		return err
	})
	return info, writer, err
}

// Delete removes an object. It is no error if there is none.
func (s *Store) Delete(ctx context.Context, name string) error {
	return s.try(ctx, "delete", name, 0, func(ctx context.Context) error { return s.client().Delete(ctx, name) })
}

// List calls fn for each object whose name begins with prefix, in the byte order of
// names, until fn returns an error.
func (s *Store) List(ctx context.Context, prefix string, fn func(bucket.Info) error) error {
	for page := ""; ; {
		var objects []bucket.Info
		var next string
		err := s.try(ctx, "list", prefix, 0, func(ctx context.Context) (err error) {
			objects, next, err = s.client().List(ctx, prefix, page)
			return err
		})
		if err != nil {
			return err
		}
		for _, o := range objects {
			if err := fn(o); err != nil {
				return err
			}
		}
		if next == "" {
			return nil
		}
		page = next
	}
}

func isRead(kind string) bool { return kind == "get" || kind == "head" || kind == "list" }

// breakerFor returns the breaker that decides whether a kind of request is made.
func (s *Store) breakerFor(kind string) *breaker {
	if isRead(kind) {
		return &s.readBreaker
	}
	return &s.breaker
}

// final reports whether an error is an answer that the same request would get again.
func final(err error) bool {
	return errors.Is(err, bucket.ErrNotFound) || errors.Is(err, bucket.ErrExists) || errors.Is(err, ErrDenied) || errors.Is(err, ErrUnavailable) ||
		errors.Is(err, errors.ErrUnsupported) || errors.Is(err, errOtherCopy)
}

// Put makes an object of size bytes. If there is another of that name it is left as it
// is: bucket.ErrExists. After any other error the object is there whole or not at all.
//
// The store compares what arrives with checksums, and an upload whose answer was lost
// is recognized by its Writer: then the name is taken, but by this very upload.
func (s *Store) Put(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	writer := cryptorand.Text()
	m, parts := s.client().(multipart)
	var err error
	if parts && size > s.options.PartBytes {
		err = s.putParts(ctx, m, name, content, size, writer)
	} else {
		var b Body
		if b, err = body(content, 0, size, writer); err == nil {
			err = s.try(ctx, "put", name, int(size), func(ctx context.Context) error { return s.client().Put(ctx, name, b.watched(ctx)) })
		}
	}
	if !errors.Is(err, bucket.ErrExists) {
		return err
	}
	info, by, statErr := s.stat(ctx, name)
	switch {
	case errors.Is(statErr, bucket.ErrNotFound):
		return fmt.Errorf("%w: the multipart upload of %s no longer exists", ErrUnavailable, name)
	case statErr != nil:
		return statErr // Whose object has the name is not known.
	case by != writer:
		return err
	case info.Size != size:
		return fmt.Errorf("object %s is %d bytes after an upload of %d bytes", name, info.Size, size)
	}
	return nil
}

// body describes a part of content.
func body(content io.ReaderAt, off, size int64, writer string) (Body, error) {
	b := Body{Content: content, Offset: off, Size: size, Writer: writer}
	h := sha256.New()
	n, err := io.Copy(h, b.Reader())
	if err == nil && n != size {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return b, fmt.Errorf("read %s to upload: %w", human.Bytes(size), err)
	}
	b.SHA256 = [32]byte(h.Sum(nil))
	return b, nil
}

// putParts uploads a large object part by part, so that only a part is sent again when
// one fails.
func (s *Store) putParts(ctx context.Context, m multipart, name string, content io.ReaderAt, size int64, writer string) error {
	var upload string
	err := s.try(ctx, "put", name, 0, func(ctx context.Context) (err error) {
		upload, err = m.Begin(ctx, name, writer)
		return err
	})
	if err != nil {
		return err
	}
	tags, err := s.parts(ctx, m, name, upload, content, size)
	if err == nil {
		whole := Body{Content: content, Size: size}
		err = s.tryFor(ctx, "put", name, 0, completion, func(ctx context.Context) error { return m.Complete(ctx, name, upload, tags, whole) })
	}
	if err != nil && !errors.Is(err, bucket.ErrExists) {
		// Whether it worked does not matter to the caller: the store's own rules remove
		// what is left of uploads.
		_ = s.try(context.WithoutCancel(ctx), "delete", name, 0, func(ctx context.Context) error { return m.Cancel(ctx, name, upload) })
	}
	return err
}

// completion is how long a store may take to make an object of its parts, beyond the time of
// other requests. Amazon speaks of several minutes.
const completion = 5 * time.Minute

// mostParts is how many S3 takes.
const mostParts = 10_000

func (s *Store) parts(ctx context.Context, m multipart, name, upload string, content io.ReaderAt, size int64) (tags []string, err error) {
	part := max(s.options.PartBytes, (size+mostParts-1)/mostParts)
	for off := int64(0); off < size; off += part {
		b, err := body(content, off, min(part, size-off), "")
		if err != nil {
			return nil, err
		}
		var tag string
		err = s.try(ctx, "put", name, int(b.Size), func(ctx context.Context) (err error) {
			tag, err = m.PutPart(ctx, name, upload, len(tags)+1, b.watched(ctx))
			return err
		})
		if err != nil {
			return nil, err
		}
		tags = append(tags, tag)
	}
	return tags, nil
}

var (
	// ErrDenied means that the store understood the request and refuses it: wrong
	// credentials, no such bucket. Repeating it at once does not help, but the store's
	// owner can.
	ErrDenied = series.Errorf(series.ErrOverload, "the object store rejected the request")
	// ErrUnavailable means that the store could not be reached, or failed, for as long
	// as the caller could wait.
	ErrUnavailable = series.Errorf(series.ErrOverload, "the object store is unavailable")
	// ErrThrottled means that the store asks for fewer requests at a time. Some stores
	// also respond like that during an outage.
	ErrThrottled = errors.New("the object store is throttling requests")

	// errOtherCopy means that the store made a copy that is not what was asked for.
	errOtherCopy = errors.New("the copy has a different checksum")
)

// Client makes requests to one bucket of an object store. Each call is one request at most, but
// for Copy, for List if pages are short, and for a look before an object is made where the store needs that. Names are those of
// bucket.CheckName.
//
// Concurrency: every method may be called from any goroutine.
//
// Errors: bucket.ErrNotFound, bucket.ErrExists and ErrDenied are final. ErrThrottled makes
// the caller back off. ErrUnavailable means that only another upload can succeed. Any
// other error means that the outcome is unknown and that the same request may succeed later.
type Client interface {
	// Put makes an object. If there is one of that name it is left as it is:
	// bucket.ErrExists. A store that cannot tell replaces it.
	Put(ctx context.Context, name string, b Body) error
	// Copy makes an object of the one that has the same name where from leads to, without its bytes. The caller
	// knows that there is none yet. It is
	// errors.ErrUnsupported if that is another server, or if the server does not copy or cannot tell that the copy
	// has this SHA-256, and errOtherCopy if there is a copy now that has another one.
	Copy(ctx context.Context, from Client, name string, sha256 [32]byte) error
	// Get fills p with the object's bytes from offset off on, and returns the size of
	// the whole object. p is not empty and ends inside the object.
	Get(ctx context.Context, name string, p []byte, off int64) (size int64, err error)
	// Stat describes an object, with the Writer that it was put with.
	Stat(ctx context.Context, name string) (info bucket.Info, writer string, err error)
	// Delete removes an object. It is no error if there is none.
	Delete(ctx context.Context, name string) error
	// List returns a page of the objects whose names begin with prefix, in the byte order
	// of names. The first page is asked for with an empty text, each other one with next
	// of the page before. It is empty with the last page.
	List(ctx context.Context, prefix, page string) (objects []bucket.Info, next string, err error)
}

// Body is what an object, or a part of one, is made of.
type Body struct {
	Content io.ReaderAt
	Offset  int64 // Where it begins in Content.
	Size    int64 // Bytes.
	SHA256  [32]byte
	// Writer is a random text that tells this upload from all others. It is kept with
	// the object.
	Writer string
}

// Reader reads b from its start.
func (b *Body) Reader() *io.SectionReader { return io.NewSectionReader(b.Content, b.Offset, b.Size) }

// multipart is a Client that can make large objects of parts.
type multipart interface {
	// Begin starts an upload. Nothing can be seen of it before Complete.
	Begin(ctx context.Context, name, writer string) (upload string, err error)
	// PutPart uploads part n, from 1 on, and returns what Complete wants to know of it.
	PutPart(ctx context.Context, name, upload string, n int, b Body) (tag string, err error)
	// Complete makes the object of all parts, or bucket.ErrExists. whole is all of them, without its checksum.
	Complete(ctx context.Context, name, upload string, tags []string, whole Body) error
	// Cancel lets go of the parts.
	Cancel(ctx context.Context, name, upload string) error
}

// transport keeps connections for as many requests as run at once. caFile holds the
// certificates to trust instead of the system's, if it is not empty; skipVerify trusts
// every server.
func transport(requests int, caFile string, skipVerify bool) (*http.Transport, error) {
	t := &http.Transport{
		Proxy:                 http.ProxyFromEnvironment,
		DialContext:           (&net.Dialer{Timeout: 5 * time.Second, KeepAlive: 15 * time.Second}).DialContext,
		TLSHandshakeTimeout:   5 * time.Second,
		ResponseHeaderTimeout: 30 * time.Second,
		IdleConnTimeout:       time.Minute,
		MaxIdleConns:          requests, MaxIdleConnsPerHost: requests,
		ReadBufferSize: 64 << 10, WriteBufferSize: 64 << 10,
		DisableCompression: true, // Objects are asked for as they are.
		TLSClientConfig:    &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: skipVerify},
	}
	if caFile == "" {
		return t, nil
	}
	text, err := os.ReadFile(caFile)
	if err != nil {
		return nil, fmt.Errorf("read certificates: %w", err)
	}
	t.TLSClientConfig.RootCAs = x509.NewCertPool()
	if !t.TLSClientConfig.RootCAs.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s contains no certificates", caFile)
	}
	return t, nil
}

// endpoint reads the URL of a server. Only where path is true may it have one. Errors do
// not quote it, because it may hold a secret.
func endpoint(text string, path bool) (*url.URL, error) {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || u.User != nil || u.RawQuery != "" ||
		!path && strings.Trim(u.Path, "/") != "" {
		return nil, errors.New("endpoint must be a URL such as https://host:port")
	}
	return u, nil
}

// readRange reads an answer to Client.Get into p and returns the size of the object.
// contentRange must be about the bytes that were asked for: a cache between may answer
// with others.
func readRange(ctx context.Context, contentRange string, body io.Reader, p []byte, off int64) (size int64, err error) {
	want := fmt.Sprintf("bytes %d-%d/", off, off+int64(len(p))-1)
	text, ok := strings.CutPrefix(contentRange, want)
	size, err = strconv.ParseInt(text, 10, 64)
	if !ok || err != nil {
		return 0, fmt.Errorf("requested range %s, got %q", want, contentRange)
	}
	if _, err := io.ReadFull(progressReader{ctx, body}, p); err != nil {
		return 0, fmt.Errorf("truncated response: %w", err)
	}
	return size, nil
}

// progressReader reports the progress of a download.
type progressReader struct {
	ctx  context.Context
	body io.Reader
}

func (r progressReader) Read(p []byte) (int, error) {
	// A read of a chunked HTTP body may not return until p is full.
	n, err := r.body.Read(p[:min(len(p), 16<<10)])
	if n > 0 {
		reportProgress(r.ctx)
	}
	return n, err
}

type metrics struct {
	all      atomic.Int64
	requests *prometheus.CounterVec
	bytes    *prometheus.CounterVec
	seconds  *prometheus.HistogramVec
	retries  prometheus.Counter
}

// newMetrics registers the metrics. unavailable reports whether the store has an outage.
func newMetrics(reg prometheus.Registerer, unavailable func() bool) *metrics {
	f := instrument.New(reg, "herringbone_object_store_")
	f.GaugeFunc("unavailable", "Whether all reads or all uploads have failed, been throttled or been denied for bucket.timeout (1) or not (0).", func() float64 {
		if unavailable() {
			return 1
		}
		return 0
	})
	return &metrics{
		requests: f.CounterVec("requests_total", "Total number of object store requests, by kind and result.", "kind", "result"),
		bytes:    f.CounterVec("bytes_total", "Total bytes sent to and received from the object store, by request kind.", "kind"),
		seconds:  f.HistogramVec("request_seconds", "Duration of object store requests, by kind.", prometheus.ExponentialBuckets(0.001, 4, 8), "kind"),
		retries:  f.Counter("retries_total", "Total number of retried object store requests."),
	}
}

func (m *metrics) request(kind string, bytes int, d time.Duration, err error) {
	m.all.Add(1)
	result := "ok"
	switch {
	case err == nil:
		m.bytes.WithLabelValues(kind).Add(float64(bytes))
	case errors.Is(err, bucket.ErrNotFound), errors.Is(err, bucket.ErrExists):
		result = "refused"
	default:
		result = "failed"
	}
	m.requests.WithLabelValues(kind, result).Inc()
	m.seconds.WithLabelValues(kind).Observe(d.Seconds())
}
