package access

import (
	"fmt"
	"maps"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// This file announces the expiry of stored tokens, and makes their writers keep the samples afterwards.

const (
	// shortLifetime is the longest lifetime whose end is not announced. Such tokens are temporary or renewed by a program, and
	// would alert for most of their life.
	shortLifetime = 31 * 24 * time.Hour
	// inUseFor is how long a token counts as in use after a request. It covers a daily job.
	inUseFor = 48 * time.Hour
)

// errTokenExpired has status 503, because a writer drops its samples after a 401.
var errTokenExpired = &httpError{http.StatusServiceUnavailable, "give the client a new token"}

func (t *Token) expired(now time.Time) bool { return t.Expires != 0 && now.Unix() >= t.Expires }

// expiredError has status 401, except for a write.
func (t *Token) expiredError(need Requirement) error {
	if need.Right == Write {
		return fmt.Errorf("token %q has expired; %w", t.Name, errTokenExpired)
	}
	return httpErrorf(http.StatusUnauthorized, "token %q has expired", t.Name)
}

// tokenUse is what this node has seen of tokens that expire.
type tokenUse struct {
	sync.Mutex
	last          map[string]time.Time // By ID, for the tokens whose expiry is announced.
	expiredWrites int
}

// checkExpiry records a request with a stored token, and returns an error if the token has expired.
func (g *Authenticator) checkExpiry(t *Token, need Requirement, now time.Time) error {
	if t.Expires == 0 {
		return nil
	}
	use := &g.tokenUse
	use.Lock()
	defer use.Unlock()
	if t.Expires-t.Created > int64(shortLifetime/time.Second) {
		if use.last == nil {
			use.last = map[string]time.Time{}
		}
		use.last[t.ID] = now
	}
	if !t.expired(now) {
		return nil
	}
	if need.Right == Write {
		use.expiredWrites++
	}
	return t.expiredError(need)
}

var (
	expiryDesc = prometheus.NewDesc("herringbone_token_expiry_timestamp_seconds",
		"Unix time at which a token expires, for each token that was issued for over 31 days and has been used on this node in the last two days.", []string{"token", "token_id"}, nil)
	expiredWritesDesc = prometheus.NewDesc("herringbone_token_expired_writes_total",
		"Write requests that arrived with an expired Herringbone token, and were rejected with 503.", nil, nil)
)

// Describe implements prometheus.Collector.
func (g *Authenticator) Describe(to chan<- *prometheus.Desc) {
	to <- expiryDesc
	to <- expiredWritesDesc
}

// Collect implements prometheus.Collector.
func (g *Authenticator) Collect(to chan<- prometheus.Metric) {
	use := &g.tokenUse
	use.Lock()
	maps.DeleteFunc(use.last, func(_ string, last time.Time) bool { return time.Since(last) > inUseFor })
	inUse, expiredWrites := maps.Clone(use.last), use.expiredWrites
	use.Unlock()

	to <- prometheus.MustNewConstMetric(expiredWritesDesc, prometheus.CounterValue, float64(expiredWrites))
	k := g.snapshot.Load() // It is not nil once a token has been used.
	for id := range inUse {
		if t := k.tokens[id]; t != nil {
			to <- prometheus.MustNewConstMetric(expiryDesc, prometheus.GaugeValue, float64(t.Expires), t.Name, id)
		}
	}
}
