// Package bucketlog holds the rules by which a catalog database is reconciled with the log in its bucket. It does no I/O:
// package journal reads the Facts, calls Decide, and performs the action. ../journal/LOG.md specifies the protocol, and each row of
// its tables is one case of a switch in decide.go.
package bucketlog

import (
	"cmp"
	"maps"
	"slices"
)

// Position identifies the last entry that a database has applied. Seq is 0 if there is none.
type Position struct {
	Epoch    int64  `json:"epoch"`
	Seq      int64  `json:"seq"`
	ID       string `json:"id"`
	Instance string `json:"instance"`
	// Fingerprint identifies the instance's database. It is empty in a database that is being recovered.
	Fingerprint string `json:"fingerprint"`
	// Erased is the last entry that erased a tenant.
	Erased int64 `json:"erased,omitempty"`
	// Bucket is the address that the entry was written to.
	Bucket string `json:"bucket"`
	// Branch is a random ID that changes when the log moves to another bucket, is started again or is claimed.
	Branch string `json:"branch"`
	// Origin is the last entry before this branch.
	Origin Point `json:"origin,omitzero"`
	// Ancestors holds, by address, the last entry that earlier branches of this history wrote there. It is never modified.
	Ancestors map[string]Point `json:"ancestors"`
	// Tentative means that only leases and bucket properties have changed since Origin.
	Tentative bool `json:"tentative,omitempty"`
}

// Point identifies an entry among the logs that a store has had.
type Point struct {
	Bucket string `json:"bucket"`
	Branch string `json:"branch"`
	Epoch  int64  `json:"epoch"`
	Seq    int64  `json:"seq"`
}

func (p Point) before(q Point) bool {
	return cmp.Or(cmp.Compare(p.Epoch, q.Epoch), cmp.Compare(p.Seq, q.Seq)) < 0
}

func (p Position) point() Point { return Point{p.Bucket, p.Branch, p.Epoch, p.Seq} }

// Before orders the entries that were written to one bucket.
func (p Position) Before(q Position) bool { return p.point().before(q.point()) }

// Settled returns the position without a tentative move.
func (p Position) Settled() Point {
	if p.Tentative {
		return p.Origin
	}
	return p.point()
}

// SameBranch reports whether two positions are in the same log.
func (p Position) SameBranch(q Position) bool { return p.Branch == q.Branch }

// StartBranch starts a branch that continues the history of each parent. The first one is its origin.
func (p *Position) StartBranch(id string, tentative bool, parents ...Position) {
	p.Branch, p.Origin, p.Tentative, p.Ancestors = id, parents[0].Settled(), tentative, map[string]Point{}
	for _, parent := range parents {
		for _, a := range append(slices.Collect(maps.Values(parent.Ancestors)), parent.Settled()) {
			if p.Ancestors[a.Bucket].before(a) {
				p.Ancestors[a.Bucket] = a
			}
		}
	}
}

// Behind is Before for positions that may be in different logs.
func (p Position) Behind(q Position) bool {
	if p.Seq == 0 || p.SameBranch(q) {
		return p.Before(q)
	}
	return !p.Includes(q)
}

// Includes reports whether the log that ends at p has all changes up to q, a position in another log.
func (p Position) Includes(q Position) bool {
	last := q.Settled()
	if p.Branch == last.Branch {
		return !p.point().before(last)
	}
	return !p.Ancestors[last.Bucket].before(last)
}
