package forward

import (
	"fmt"

	"herringbone/internal/human"
)

// Backlog returns the size in bytes of the queued samples that will be sent. Those of held tenants never leave the queue.
func (f *Forwarder) Backlog() (bytes int64) {
	for _, q := range f.queues {
		bytes += q.bytes.Load() - q.heldBytes()
	}
	return bytes
}

// Warnings describes each queue that holds tenants until the administrator has decided about them.
func (f *Forwarder) Warnings() (all []string) {
	for _, q := range f.queues {
		if held := q.heldBytes(); held > 0 {
			all = append(all, fmt.Sprintf("forwarding to %s holds %s: %s", q.name, human.Bytes(held), heldAdvice))
		}
	}
	return all
}
