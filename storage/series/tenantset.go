package series

import (
	"slices"
	"strings"
)

// TenantSet is the tenants that one query reads, sorted and without duplicates. Use its members, not the result of
// Join, to look up anything that belongs to a tenant, such as limits.
type TenantSet []Tenant

// NewTenantSet returns the set of the given tenants. Each of them may be a list from ParseTenants.
func NewTenantSet(tenants ...Tenant) TenantSet {
	var set TenantSet
	for _, t := range tenants {
		if t != "" {
			set = append(set, t.Each()...)
		}
	}
	slices.Sort(set)
	return slices.Compact(set)
}

// Contains reports whether t is in the set. If t is a list from ParseTenants, all of its members must be.
func (s TenantSet) Contains(t Tenant) bool {
	for name := range strings.SplitSeq(string(t), tenantSeparator) {
		if _, found := slices.BinarySearch(s, Tenant(name)); !found {
			return false
		}
	}
	return true
}

// Join returns the set in the form of ParseTenants.
func (s TenantSet) Join() Tenant {
	names := make([]string, len(s))
	for i, t := range s {
		names[i] = string(t)
	}
	return Tenant(strings.Join(names, tenantSeparator))
}
