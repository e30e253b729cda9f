package forward

// Backlog returns the size in bytes of all queues.
func (f *Forwarder) Backlog() (bytes int64) {
	for _, q := range f.queues {
		bytes += q.bytes.Load()
	}
	return bytes
}
