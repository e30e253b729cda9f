package series

import (
	"slices"
	"strings"
)

// TenantSet is the tenants that one query reads, sorted and without duplicates.
type TenantSet []Tenant

const tenantSeparator = "|"

// NewTenantSet returns the set of the given tenants, ignoring empty names.
func NewTenantSet(tenants ...Tenant) TenantSet {
	set := slices.Compact(slices.Sorted(slices.Values(tenants)))
	return slices.DeleteFunc(set, func(t Tenant) bool { return t == "" })
}

// ParseTenants parses one or more tenant names, separated by |. Errors wrap ErrInvalid.
func ParseTenants(s string) (TenantSet, error) {
	var tenants []Tenant
	for name := range strings.SplitSeq(s, tenantSeparator) {
		t, err := ParseTenant(name)
		if err != nil {
			return nil, err
		}
		tenants = append(tenants, t)
	}
	return NewTenantSet(tenants...), nil
}

// Contains reports whether all of the tenants are in the set.
func (s TenantSet) Contains(tenants ...Tenant) bool {
	for _, t := range tenants {
		if _, found := slices.BinarySearch(s, t); !found {
			return false
		}
	}
	return true
}

// String returns the set in the form that ParseTenants accepts.
func (s TenantSet) String() string {
	names := make([]string, len(s))
	for i, t := range s {
		names[i] = string(t)
	}
	return strings.Join(names, tenantSeparator)
}
