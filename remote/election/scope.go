package election

import (
	"crypto/sha256"
	"fmt"

	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// Scope separates the elections of writers that may write only a part of a cluster's series. An elected replica replaces
// all others, so such a writer must compete only with those that have the same selectors.
type Scope string

// WholeCluster is the scope of the writers that may write all series of a cluster.
const WholeCluster Scope = ""

// maxScopeRunes keeps the name of an election within the size of an index entry in PostgreSQL.
const maxScopeRunes = 200

// ScopeOf returns the scope of the writers that have a filter: its selectors, or their beginning and a hash.
func ScopeOf(f restrict.Filter) Scope {
	text := f.String()
	if start := fmt.Sprintf("%.*s", maxScopeRunes, text); start != text {
		return Scope(fmt.Sprintf("%s… %x", start, sha256.Sum256([]byte(text))))
	}
	return Scope(text)
}

// scopeEnd cannot occur in a scope, because selectors escape control characters.
const scopeEnd = "\t"

// Prefix is how the names of a tenant's elections for whole clusters start in the catalog.
func Prefix(t series.Tenant) string { return string(t) + "/" }

// scopedPrefix is Prefix for the other elections. A suffix would not keep them apart, because a writer can choose any name
// for its cluster. No tenant name has the last character of either prefix.
func scopedPrefix(t series.Tenant) string { return string(t) + "|" }

// Prefixes returns how the names of all of a tenant's elections start in the catalog.
func Prefixes(t series.Tenant) []string { return []string{Prefix(t), scopedPrefix(t)} }

func catalogName(t series.Tenant, r Request) string {
	if r.Scope == WholeCluster {
		return Prefix(t) + r.Cluster
	}
	return scopedPrefix(t) + string(r.Scope) + scopeEnd + r.Cluster
}
