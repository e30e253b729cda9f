package series

import "regexp"

// Folder returns the first component of the names of a tenant's objects.
func Folder(t Tenant) string { return tenantFolder(t) }

// IcebergName returns the name of an object that belongs to a tenant's Iceberg tables. id is a new ULID, or
// <version>-<UUID> for table metadata.
func IcebergName(t Tenant, id, suffix string) string {
	return tenantFolder(t) + "/iceberg/" + id + "." + suffix
}

var icebergName = regexp.MustCompile(`^[^/_][^/]*/iceberg/([0-9A-Z]{26}|\d+-[0-9a-f-]{36})\.(metadata\.json|(list|manifest)\.avro|(deletes|merged)\.parquet)$`)

// IsIcebergName reports whether a name has the form of those that package iceberg writes.
func IsIcebergName(name string) bool { return icebergName.MatchString(name) }
