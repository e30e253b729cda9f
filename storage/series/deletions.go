package series

import (
	"time"

	"github.com/oklog/ulid/v2"
)

// Deletions tell the successive owners of tenant names apart. A name has the ID of its last deletion, Deleting, or no entry.
type Deletions map[Tenant]string

// Deleting stands for a deletion that has not finished.
const Deleting = "deleting"

// Before reports whether a tenant was erased before a time, so that writes from then on belong to the name's next owner.
func (d Deletions) Before(t Tenant, at time.Time) bool {
	id, err := ulid.Parse(d[t])
	return err == nil && ulid.Time(id.Time()).Before(at)
}
