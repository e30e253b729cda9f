package engine

// Busy reports whether a query is waiting for a slot.
func (e *Engine) Busy() bool {
	_, waiting := e.gate.slots.Waiting("")
	return waiting > 0
}
