package oidc

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/go-jose/go-jose/v4"
)

// This file finds the provider that has signed a token, among those that share the name of its issuer.

var (
	// ErrUnknownKey means that the key of a token is not published. It may have been withdrawn, or be very new.
	// That includes a wrong signature under a published key ID, because a provider can reuse the ID for a new key.
	ErrUnknownKey = errors.New("no key that its issuer publishes has signed it")
	// ErrAmbiguousKey means that several providers have the key of a token. Choosing one could give it the access of another.
	ErrAmbiguousKey = errors.New("several oidc entries of its issuer have the same key")
)

// FindSigner returns the index of the provider whose key has signed a token.
//
// It tries the known keys of all providers first. Only then does it request fetches, all at once, and the first that has the
// key ends the wait. A provider that is slow or down therefore delays no valid token of another.
func FindSigner(ctx context.Context, u *Unverified, providers []*Provider) (int, error) {
	if n, err := knownSigner(u, providers); !errors.Is(err, ErrUnknownKey) {
		return n, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan error, len(providers))
	for _, p := range providers {
		go func() { results <- p.awaitKey(ctx, u) }()
	}
	var failures error
	for range providers {
		err := <-results
		if err == nil {
			return knownSigner(u, providers)
		}
		failures = errors.Join(failures, err)
	}
	if errors.Is(failures, ErrUnavailable) { // That provider may have the key, even if another uses the same key ID.
		return 0, ErrUnavailable
	}
	return 0, ErrUnknownKey
}

func knownSigner(u *Unverified, providers []*Provider) (int, error) {
	signed := func(p *Provider) bool { return slices.ContainsFunc(p.state.Load().keys, u.signedWith) }
	n := slices.IndexFunc(providers, signed)
	switch {
	case n < 0:
		return 0, ErrUnknownKey
	case slices.ContainsFunc(providers[n+1:], signed):
		return 0, ErrAmbiguousKey
	}
	return n, nil
}

// awaitKey returns nil once the provider has the key that has signed a token. It does not reject the token with keys that
// were fetched before it arrived, because the provider may have just rotated them.
func (p *Provider) awaitKey(ctx context.Context, u *Unverified) error {
	arrived := time.Now()
	for s := p.state.Load(); !slices.ContainsFunc(s.keys, u.signedWith); {
		down, current := s.err != nil, s.began.After(arrived)
		switch {
		case down && !slices.ContainsFunc(s.keys, u.names):
			return ErrUnavailable
		case down, current:
			return ErrUnknownKey
		}
		var err error
		s, err = p.next(ctx, s)
		if err != nil {
			return err
		}
	}
	return nil
}

func (u *Unverified) header() jose.Header { return u.jws.Signatures[0].Header }

// names reports whether the token claims to be signed with a key.
func (u *Unverified) names(k key) bool { return k.KeyID != "" && k.KeyID == u.header().KeyID }

func (u *Unverified) signedWith(k key) bool {
	idMatches := u.header().KeyID == "" || u.names(k)
	algorithmMatches := k.Algorithm == "" || k.Algorithm == u.header().Algorithm
	if !idMatches || !algorithmMatches {
		return false
	}
	_, err := u.jws.Verify(k.Key)
	return err == nil
}
