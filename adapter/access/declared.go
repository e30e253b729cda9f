package access

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/instrument"
	"herringbone/internal/work"
	"herringbone/promql"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// This file keeps the tokens that the configuration declares up to date with their files.
//
// Each value becomes a Token, so it passes the same checks as a token from the catalog. A value is valid if and only if
// the last read found it. Nothing is kept from a file that has become unusable, so emptying or deleting it revokes its
// values, and a running node agrees with one that has just started.

const (
	// declaredPrefix and the name form the ID of a declared token. It cannot start the ID of a stored one.
	declaredPrefix = "declared:"
	// tokenFileInterval is how often the files are read. Unlike notifications and modification times, reading works for
	// every way of replacing a file, including the symlinks of a Kubernetes volume.
	tokenFileInterval = 2 * time.Second
)

// Declaration is a token in the configuration.
type Declaration struct {
	Name string
	File string // Has one value per line.
	Grant
}

// declaration is a Declaration that has been checked. Its Token has no value.
type declaration struct {
	*Token
	file string
}

// ValidateDeclarations does not read the files.
func ValidateDeclarations(configured []Declaration) error {
	_, err := compileDeclarations(configured)
	return err
}

func compileDeclarations(configured []Declaration) (compiled []declaration, _ error) {
	for n, c := range configured {
		t, err := c.token()
		if err != nil {
			return nil, fmt.Errorf("tokens[%d]: %w", n, err)
		}
		for i, earlier := range compiled {
			if earlier.Name == t.Name || earlier.file == c.File {
				return nil, fmt.Errorf("tokens[%d] and tokens[%d] must have different names and different files", i, n)
			}
		}
		compiled = append(compiled, declaration{t, c.File})
	}
	return compiled, nil
}

func (c Declaration) token() (*Token, error) {
	switch {
	case c.File == "":
		return nil, errors.New("file is required")
	case c.Operator == (c.Tenant != ""):
		return nil, errors.New("specify either tenant or operator: true")
	}
	n := NewToken{Name: c.Name, Operator: c.Operator, Permissions: c.Permissions, Selectors: c.Selectors}
	if !c.Operator {
		n.Tenants = []series.Tenant{c.Tenant}
	}
	t, err := n.token(time.Unix(0, 0)) // It has no creation time.
	if err != nil {
		return nil, err
	}
	t.ID = declaredPrefix + t.Name
	t.parsed = sync.OnceValues(func() (restrict.Filter, error) { return promql.ParseFilter(t.Selectors) })
	return t, nil
}

// DeclaredTokens are the declared tokens of a node. They are safe for concurrent use. A change applies to new requests at
// once, and ends running ones at the next Authenticator.Read.
type DeclaredTokens struct {
	log    *slog.Logger
	usable *prometheus.GaugeVec
	salt   string // See digest.

	reading sync.Mutex // Held while state is replaced.
	state   atomic.Pointer[declaredState]
}

// declaredState is the result of one read of the files. It is immutable.
type declaredState struct {
	declarations []declaration
	tokens       map[string]*Token   // By digest.
	digests      map[string][]string // Sorted, by token name.
	problems     map[string]error    // By token name.
	readAt       time.Time           // When the read began.
}

var nothingDeclared = &declaredState{}

// NewDeclaredTokens returns an empty set of tokens.
func NewDeclaredTokens(reg prometheus.Registerer, log *slog.Logger) *DeclaredTokens {
	f := instrument.New(reg, "herringbone_token_")
	d := &DeclaredTokens{
		log: log, salt: rand.Text(),
		usable: f.GaugeVec("file_usable", "Whether the file of a declared token is readable, is not empty, and has only valid values.", "token"),
	}
	d.state.Store(nothingDeclared)
	return d
}

// Configure replaces the declarations and reads their files. An unusable file is not an error, because a Secret can arrive
// after the configuration that refers to it.
func (d *DeclaredTokens) Configure(configured []Declaration) error {
	declarations, err := compileDeclarations(configured)
	if err != nil {
		return err
	}
	d.reading.Lock()
	defer d.reading.Unlock()
	d.read(declarations)
	return nil
}

// Follow applies changes to the files until ctx ends.
func (d *DeclaredTokens) Follow(ctx context.Context) error {
	for work.Sleep(ctx, tokenFileInterval) == nil {
		d.refresh(time.Now())
	}
	return nil
}

// refresh returns a state that was read after the given time. Concurrent callers share one read.
func (d *DeclaredTokens) refresh(since time.Time) *declaredState {
	d.reading.Lock()
	defer d.reading.Unlock()
	if last := d.current(); !last.readAt.After(since) {
		time.Sleep(time.Until(last.readAt.Add(minRefreshInterval)))
		d.read(last.declarations)
	}
	return d.current()
}

// read requires d.reading.
func (d *DeclaredTokens) read(declarations []declaration) {
	next := &declaredState{declarations: declarations, tokens: map[string]*Token{}, digests: map[string][]string{}, readAt: time.Now()}
	files := readTokenFiles(declarations)
	next.problems = files.problems
	for value, owner := range files.owners {
		t := *owner.Token
		t.declaredIn, t.Secret = d, d.digest(value)
		next.tokens[t.Secret] = &t
		next.digests[t.Name] = append(next.digests[t.Name], t.Secret)
	}
	for _, digests := range next.digests {
		slices.Sort(digests)
	}
	d.report(d.state.Swap(next), next)
}

// report updates the metric, and logs what has changed.
func (d *DeclaredTokens) report(before, now *declaredState) {
	declared := map[string]bool{}
	for _, t := range now.declarations {
		declared[t.Name] = true
		problem, digests := now.problems[t.Name], now.digests[t.Name]
		switch {
		case fmt.Sprint(problem) == fmt.Sprint(before.problems[t.Name]) && slices.Equal(digests, before.digests[t.Name]):
		case problem != nil:
			d.usable.WithLabelValues(t.Name).Set(0)
			d.log.Error("a token file is unusable; writes with an unknown token get 503", "token", t.Name, "values", len(digests), "err", problem)
		default:
			d.usable.WithLabelValues(t.Name).Set(1)
			d.log.Info("loaded a token file", "token", t.Name, "values", len(digests))
		}
	}
	for _, t := range before.declarations {
		if !declared[t.Name] {
			d.usable.DeleteLabelValues(t.Name)
		}
	}
}

// digest identifies a value within this process. Because the salt is secret, neither the digest in Iceberg credentials
// nor the duration of a lookup helps to guess the value.
func (d *DeclaredTokens) digest(value string) string {
	sum := sha256.Sum256([]byte(d.salt + value))
	return hex.EncodeToString(sum[:])
}

// current accepts a nil receiver.
func (d *DeclaredTokens) current() *declaredState {
	if d == nil {
		return nothingDeclared
	}
	return d.state.Load()
}

// find returns the token that has a value, or nil. It accepts a nil receiver.
func (d *DeclaredTokens) find(value string) *Token {
	tokens := d.current().tokens
	if len(tokens) == 0 {
		return nil
	}
	return tokens[d.digest(value)]
}
