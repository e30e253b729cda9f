package promql

// Busy reports whether a query is waiting for others to finish.
func (a *API) Busy() bool {
	return a.engine.Busy() || a.remoteReads.Load() > int64(a.opts.ReadConcurrency)
}
