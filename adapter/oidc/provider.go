// Package oidc verifies the tokens of an OpenID Connect provider. What they allow is decided by package access.
//
// go-oidc checks signatures and issuers. Its own key cache is not used, because it contacts the provider for every token
// with an unknown key, and keeps trusting a key that the provider has withdrawn until that happens.
package oidc

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"herringbone/internal/work"
)

const (
	// minFetchInterval is the pause after every fetch. One goroutine does all fetches, so no request can raise their rate.
	minFetchInterval = 5 * time.Second
	// refreshInterval is how long a withdrawn key is still accepted, at most, while the provider is available.
	refreshInterval = 5 * time.Minute
	fetchTimeout    = 10 * time.Second
)

// ErrUnavailable means that a token can be neither accepted nor rejected until the provider is back.
var ErrUnavailable = errors.New("the identity provider is unavailable")

// Options configure a Provider.
type Options struct {
	Connection
	Log *slog.Logger
	// Fetched, if not nil, is called with the result of each fetch.
	Fetched func(error)
	// MinFetchInterval replaces minFetchInterval unless it is 0.
	MinFetchInterval time.Duration
}

// Provider keeps the keys and endpoints of one issuer up to date. It is safe for concurrent use.
type Provider struct {
	opts    Options
	state   atomic.Pointer[state]
	wanted  chan struct{} // Has an element if a request is waiting for a fetch.
	stop    context.CancelFunc
	stopped chan struct{}

	failures *work.Repeated // Of the current outage, or nil. Only run uses it.
}

// state is what is known after a fetch. It is immutable.
type state struct {
	published               // From the last successful fetch.
	began     time.Time     // When the last fetch began. It is zero until one has ended.
	err       error         // The result of that fetch.
	replaced  chan struct{} // Closed when the next fetch has ended.
}

// Start returns a provider at once, and fetches its keys in the background until Close.
func Start(o Options) *Provider {
	if o.MinFetchInterval == 0 {
		o.MinFetchInterval = minFetchInterval
	}
	if o.JWKS() != "" {
		o.Log = o.Log.With("jwks", o.JWKS())
	}
	ctx, stop := context.WithCancel(context.Background())
	p := &Provider{opts: o, wanted: make(chan struct{}, 1), stop: stop, stopped: make(chan struct{})}
	p.state.Store(&state{replaced: make(chan struct{})})
	go p.run(ctx)
	return p
}

// Close stops the fetches. Known keys remain usable.
func (p *Provider) Close() {
	p.stop()
	<-p.stopped
}

// Endpoints returns the endpoints that were last fetched, or the zero value.
func (p *Provider) Endpoints() Endpoints { return p.state.Load().endpoints }

func (p *Provider) run(ctx context.Context) {
	defer close(p.stopped)
	for {
		err := p.refresh(ctx)
		if work.Sleep(ctx, p.opts.MinFetchInterval) != nil {
			return
		}
		if err != nil {
			continue
		}
		select {
		case <-p.wanted:
		case <-time.After(refreshInterval - p.opts.MinFetchInterval):
		case <-ctx.Done():
			return
		}
	}
}

// refresh fetches the keys and publishes the result. After a failure, the previous keys stay in use.
func (p *Provider) refresh(ctx context.Context) error {
	select {
	case <-p.wanted: // This fetch serves those requests.
	default:
	}
	old, began := p.state.Load(), time.Now()
	fetched, err := fetch(ctx, p.opts.Connection)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	p.logResult(err)
	if err != nil {
		fetched = old.published
	}
	if p.opts.Fetched != nil {
		p.opts.Fetched(err)
	}
	p.state.Store(&state{published: fetched, began: began, err: err, replaced: make(chan struct{})})
	close(old.replaced)
	return err
}

// logResult logs the start and the end of an outage, and repeats its cause in between.
func (p *Provider) logResult(err error) {
	if err == nil {
		if p.failures != nil {
			p.opts.Log.Info("the identity provider is available again", "issuer", p.opts.Issuer)
		}
		p.failures = nil
		return
	}
	if p.failures == nil {
		p.failures = &work.Repeated{}
	}
	if times, say := p.failures.Again(time.Now()); say {
		p.opts.Log.Warn("could not fetch the keys of an identity provider; known keys remain valid, and other tokens get 503 until it succeeds",
			"issuer", p.opts.Issuer, "err", err, "times", times)
	}
}

// next requests a fetch, and returns the state that follows s. That fetch may have begun before the call.
func (p *Provider) next(ctx context.Context, s *state) (*state, error) {
	select {
	case p.wanted <- struct{}{}:
	default:
	}
	select {
	case <-s.replaced:
		return p.state.Load(), nil
	case <-p.stopped:
		return nil, ErrUnavailable
	case <-ctx.Done():
		return nil, ErrUnavailable
	}
}
