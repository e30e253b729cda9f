package engine

// Busy reports whether a query is waiting for a slot.
func (e *Engine) Busy() bool {
	_, waiting := e.gate.slots.Waiting("")
	_, large := e.gate.large.Waiting("")
	return waiting+large > 0
}
