package catalog

import (
	"fmt"
)

func newTables(prefix string, n int) []Table {
	tables := make([]Table, n)
	for i := range tables {
		tables[i] = Table{Tenant: "t", Metric: fmt.Sprintf("%s_%06d", prefix, i), Labels: []string{"instance", "job"}}
	}
	return tables
}
