package forward

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/version"
	promconfig "github.com/prometheus/prometheus/config"
	"github.com/prometheus/prometheus/model/relabel"
	promremote "github.com/prometheus/prometheus/storage/remote"

	"herringbone/internal/work"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

const (
	// maxRequestBytes is the uncompressed size at which a request is full.
	maxRequestBytes = 4 << 20
	// maxConcurrentRequests limits the requests to one receiver.
	maxConcurrentRequests = 32
	// maxRetryAfter limits how long a Retry-After header pauses a tenant.
	maxRetryAfter = time.Hour
	// maxErrorBytes is how much of a response is logged.
	maxErrorBytes = 400
)

// endpoint is a remote-write 1.0 destination, reached through Prometheus' client.
type endpoint struct {
	name                   string
	client                 *promremote.Client
	slots                  chan struct{}
	rules                  []*relabel.Config
	exemplars, histograms  bool
	metadataInterval       time.Duration // 0 disables metadata.
	maxSamples             int           // Per request.
	batchDeadline          time.Duration
	minBackoff, maxBackoff time.Duration
	ageLimit               time.Duration // 0 is unlimited.
	sentMetadata           sentMetadata

	sent, rejected, expired, dropped prometheus.Counter
	retrying                         prometheus.Gauge
	log                              *slog.Logger
	rejectionLog, retryLog           logLimiter
	histogramLog                     logLimiter
}

// splitTenantHeader separates a configured tenant header from the other headers. Sent with every request, it would merge
// all tenants at the receiver.
func splitTenantHeader(configured map[string]string, tenantHeader string) (others map[string]string, tenant string) {
	others = map[string]string{}
	for name, value := range configured {
		if strings.EqualFold(name, tenantHeader) {
			tenant = value
		} else {
			others[name] = value
		}
	}
	return others, tenant
}

func newEndpoint(r *promconfig.RemoteWriteConfig, o Options, m *forwardMetrics) (*endpoint, error) {
	name := nameOf(r)
	headers, defaultTenant := splitTenantHeader(r.Headers, o.TenantHeader)
	if !o.SingleTenant {
		defaultTenant = cmp.Or(defaultTenant, string(series.DefaultTenant))
	}
	made, err := promremote.NewWriteClient(name, &promremote.ClientConfig{
		URL: r.URL, Timeout: r.RemoteTimeout, HTTPClientConfig: r.HTTPClientConfig, SigV4Config: r.SigV4Config, AzureADConfig: r.AzureADConfig,
		GoogleIAMConfig: r.GoogleIAMConfig, Headers: headers, RetryOnRateLimit: true, WriteProtoMsg: r.ProtobufMessage, RoundRobinDNS: r.RoundRobinDNS,
	})
	if err != nil {
		return nil, err
	}
	client := made.(*promremote.Client)
	client.Client.Transport = &transport{next: client.Client.Transport, tenantHeader: o.TenantHeader, defaultTenant: defaultTenant}
	c := r.QueueConfig
	to := &endpoint{
		name: name, client: client, slots: make(chan struct{}, maxConcurrentRequests), log: o.Logger.With("receiver", name),
		rules: r.WriteRelabelConfigs, exemplars: r.SendExemplars, histograms: r.SendNativeHistograms,
		maxSamples: c.MaxSamplesPerSend, ageLimit: time.Duration(c.SampleAgeLimit), batchDeadline: max(time.Duration(c.BatchSendDeadline), time.Millisecond),
		minBackoff: max(time.Duration(c.MinBackoff), time.Millisecond), maxBackoff: max(time.Duration(c.MaxBackoff), time.Millisecond),
		sent: m.sent.WithLabelValues(name), rejected: m.rejected.WithLabelValues(name),
		expired: m.expired.WithLabelValues(name), dropped: m.dropped.WithLabelValues(name), retrying: m.retrying.WithLabelValues(name),
	}
	if r.MetadataConfig.Send {
		to.metadataInterval = cmp.Or(time.Duration(r.MetadataConfig.SendInterval), time.Minute)
	}
	return to, nil
}

// oldestAllowed is the oldest timestamp that sample_age_limit lets through now.
func (to *endpoint) oldestAllowed() int64 {
	if to.ageLimit == 0 {
		return math.MinInt64
	}
	return time.Now().Add(-to.ageLimit).UnixMilli()
}

// exchange passes to and from the transport what Prometheus' client does not.
type exchange struct {
	tenant       series.Tenant
	retryAfter   time.Duration
	status       int    // Of the last response, after any redirects.
	partialWrite string // The value of status.PartialWriteHeader in that response.
}

type exchangeKey struct{}

// transport sets the tenant header and reads Retry-After. It also makes the statuses of a wrong URL or wrong
// credentials retryable: Prometheus' client would drop the samples.
type transport struct {
	next          http.RoundTripper
	tenantHeader  string
	defaultTenant string // The name of the default tenant at the receiver, or "" for no header.
}

func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	x := r.Context().Value(exchangeKey{}).(*exchange)
	r.Header.Set("User-Agent", "herringbone/"+version.Version) // The client would claim to be that version of Prometheus.
	switch {
	case t.tenantHeader == "", x.tenant == series.DefaultTenant && t.defaultTenant == "":
	case x.tenant == series.DefaultTenant:
		r.Header.Set(t.tenantHeader, t.defaultTenant)
	default:
		r.Header.Set(t.tenantHeader, string(x.tenant))
	}
	res, err := t.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	x.status, x.retryAfter = res.StatusCode, parseRetryAfter(res.Header.Get("Retry-After"), time.Now())
	x.partialWrite = res.Header.Get(status.PartialWriteHeader)
	switch res.StatusCode {
	case http.StatusMovedPermanently, http.StatusFound, http.StatusSeeOther: // The client would follow with a GET, without the samples.
		_ = res.Body.Close()
		return nil, fmt.Errorf("the receiver returned %s, a redirect to %.200q; check the URL and the credentials", res.Status, res.Header.Get("Location"))
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusProxyAuthRequired, http.StatusRequestTimeout:
		text, _ := io.ReadAll(io.LimitReader(res.Body, maxErrorBytes))
		_ = res.Body.Close()
		return nil, fmt.Errorf("the receiver returned %s: %q", res.Status, text)
	}
	return res, nil
}

// parseRetryAfter accepts seconds or an HTTP date, and returns 0 for anything else.
func parseRetryAfter(header string, now time.Time) time.Duration {
	var d time.Duration
	if seconds, err := strconv.ParseUint(header, 10, 32); err == nil {
		d = time.Duration(seconds) * time.Second
	} else if at, err := http.ParseTime(header); err == nil {
		d = at.Sub(now)
	}
	return min(max(d, 0), maxRetryAfter)
}

// sender sends the requests of one lane. Its methods return only the context's error.
type sender struct {
	*endpoint
	notBefore atomic.Pointer[time.Time] // Of the next attempt. It keeps the monotonic reading, because the clock can be set back.
	suspects  suspects

	searching, probing budget
	queued             time.Time   // When the segment that is being sent was opened.
	crowded            func() bool // Reports whether the lane fills more than half of the queue.
}

// forwardRequest collects records of one tenant.
type forwardRequest struct {
	tenant         series.Tenant
	records        []payload
	samples, bytes int
	newest         map[uint64]queuedSample // The last sample of each series.
}

// add adds a record to r, after sending r if the record does not fit or has a sample that is not newer than those
// of its series in r. An exact repeat of the last sample, as OTLP's target_info often is, is harmless.
func (s *sender) add(ctx context.Context, r *forwardRequest, t series.Tenant, p payload) error {
	if !s.histograms { // The record may have been queued before that was set.
		p = p.withoutHistograms()
	}
	slots := p.appendSlots(nil)
	late := slices.ContainsFunc(slots, func(slot queuedSample) bool {
		newest, known := r.newest[slot.series]
		return known && slot.t <= newest.t && slot != newest
	})
	if late || t != r.tenant || r.samples+p.samples > s.maxSamples || r.bytes+len(p.body) > maxRequestBytes {
		if err := s.flush(ctx, r); err != nil {
			return err
		}
	}
	if r.newest == nil {
		r.newest = make(map[uint64]queuedSample, len(slots))
	}
	for _, slot := range slots {
		r.newest[slot.series] = slot
	}
	r.tenant, r.records, r.samples, r.bytes = t, append(r.records, p), r.samples+p.samples, r.bytes+len(p.body)
	return nil
}

// flush sends r and empties it.
func (s *sender) flush(ctx context.Context, r *forwardRequest) error {
	t, records := r.tenant, r.records
	*r = forwardRequest{}
	return s.deliver(ctx, t, records)
}

// post retries one request until the receiver accepts it or rejects it permanently, or ctx is done. It removes expired
// samples and refused histograms from records, and returns the status of the last response.
func (s *sender) post(ctx context.Context, t series.Tenant, records []payload) (int, error) {
	hasFailed := false
	for attempt, backoff := 0, s.minBackoff; ; attempt, backoff = attempt+1, min(2*backoff, s.maxBackoff) {
		if err := work.Sleep(ctx, s.pause()); err != nil {
			return 0, err
		}
		x := &exchange{tenant: t}
		err := s.attempt(context.WithValue(ctx, exchangeKey{}, x), records, attempt)
		if refusesHistograms(err) && s.dropHistograms(t, records, err) {
			continue
		}
		redirected := x.status/100 == 3 // The client could not follow.
		if err == nil || ctx.Err() != nil || !redirected && !errors.As(err, new(promremote.RecoverableError)) {
			return x.status, err
		}
		if !hasFailed {
			hasFailed = true
			s.retrying.Inc()
			defer s.retrying.Dec()
		}
		if wait := max(backoff, x.retryAfter); wait > s.pause() {
			next := time.Now().Add(wait)
			s.notBefore.Store(&next)
		}
		if s.retryLog.allow() {
			s.log.Warn("cannot forward samples; they stay in the queue and will be retried", "tenant", t, "err", err)
		}
	}
}

// pause returns the time until the next attempt is allowed.
func (s *sender) pause() time.Duration {
	if next := s.notBefore.Load(); next != nil {
		return time.Until(*next)
	}
	return 0
}

func (s *sender) attempt(ctx context.Context, records []payload, attempt int) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case s.slots <- struct{}{}:
		defer func() { <-s.slots }()
	}
	var all payload
	for i, p := range records {
		if s.ageLimit > 0 {
			records[i] = p.since(s.oldestAllowed())
			s.expired.Add(float64(max(0, p.samples-records[i].samples)))
		}
		all.body, all.samples = append(all.body, records[i].body...), all.samples+records[i].samples
	}
	if len(all.body) == 0 {
		return nil
	}
	stats, err := s.client.Store(ctx, snappy.Encode(nil, all.body), attempt)
	written := all.samples
	if err != nil {
		x := ctx.Value(exchangeKey{}).(*exchange)
		n, known := x.writtenDespiteRejection(stats)
		if !known || x.status != http.StatusBadRequest {
			return err
		}
		written = min(n, written)
		s.reject(x.tenant, all.samples-written, err)
	}
	s.sent.Add(float64(written))
	return nil
}

// writtenDespiteRejection returns how many samples of a rejected request were stored, if the receiver says that it has stored
// the valid ones: in Herringbone's header, or in the headers of remote write 2.0.
func (x *exchange) writtenDespiteRejection(stats promremote.WriteResponseStats) (n int, known bool) {
	if accepted, err := strconv.Atoi(x.partialWrite); err == nil && accepted >= 0 {
		return accepted, true
	}
	return stats.AllSamples(), stats.AllSamples() > 0
}

func (to *endpoint) reject(t series.Tenant, samples int, cause error) {
	to.rejected.Add(float64(samples))
	if to.rejectionLog.allow() {
		to.log.Warn("the receiver rejected forwarded samples; they will not be retried", "tenant", t, "samples", samples, "err", cause)
	}
}

// logLimiter allows one log line every ten minutes.
type logLimiter struct {
	mu   sync.Mutex
	last time.Time
}

func (l *logLimiter) allow() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.last) < 10*time.Minute {
		return false
	}
	l.last = time.Now()
	return true
}
