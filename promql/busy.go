package promql

// Busy reports whether a query is waiting for others to finish.
func (a *API) Busy() bool {
	_, remoteReads := a.remoteReads.Waiting("")
	return a.engine.Busy() || remoteReads > 0
}
