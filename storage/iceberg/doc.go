// Package iceberg publishes a tenant's files as Apache Iceberg tables.
package iceberg

import _ "github.com/apache/iceberg-go" // Writes the manifests.
