package oidc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
)

// Connection says how to get the keys of a provider. Only Issuer is required. The files are read for every fetch.
type Connection struct {
	Issuer          string
	CAFile          string
	BearerTokenFile string
	// One of these can replace discovery. Issuer is then only a name, which several providers can share.
	JWKSURL, JWKSFile string
}

// JWKS returns the configured URL or file of the keys, or "" if they are discovered.
func (c Connection) JWKS() string { return cmp.Or(c.JWKSURL, c.JWKSFile) }

// SameProvider reports whether two connections get the keys of the same issuer from the same place.
func (c Connection) SameProvider(other Connection) bool {
	return c.Issuer == other.Issuer && c.JWKS() == other.JWKS()
}

// Validate returns an error that starts with the setting that is invalid.
func (c Connection) Validate() error {
	switch {
	case c.JWKS() == "":
		if err := CheckURL(c.Issuer); err != nil {
			return fmt.Errorf("issuer %w", err)
		}
	case c.Issuer == "":
		return errors.New("issuer is required")
	case c.JWKSFile == "":
		if err := CheckURL(c.JWKSURL); err != nil {
			return fmt.Errorf("jwks_url %w", err)
		}
	case c.JWKSURL != "" || c.CAFile != "" || c.BearerTokenFile != "":
		return errors.New("jwks_file cannot be combined with jwks_url, ca_file or bearer_token_file")
	}
	return nil
}

// Probed is the result of Probe for one connection.
type Probed struct {
	Endpoints Endpoints
	Keys      int
	Err       error // Why its tokens cannot be verified.
}

// Probe fetches the keys of each connection once.
func Probe(ctx context.Context, connections []Connection) []Probed {
	results, keys := make([]Probed, len(connections)), make([][]key, len(connections))
	var fetches sync.WaitGroup
	for n, c := range connections {
		fetches.Go(func() {
			p, err := fetch(ctx, c)
			if err == nil && len(p.keys) == 0 {
				err = errNoKeys
			}
			results[n], keys[n] = Probed{Endpoints: p.endpoints, Keys: len(p.keys), Err: err}, p.keys
		})
	}
	fetches.Wait()
	for n, c := range connections {
		for other := range connections {
			sharesKey := slices.ContainsFunc(keys[n], func(k key) bool { return hasKey(keys[other], k.thumbprint) })
			if other != n && connections[other].Issuer == c.Issuer && sharesKey {
				results[n].Err = ErrAmbiguousKey
			}
		}
	}
	return results
}
