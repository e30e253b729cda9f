// Package remote decodes the write protocols, and passes their batches to package pipeline.
//
// The handler (handler.go) is a table of protocols (protocols.go). Headers are checked before the body is
// read. The body goes into a pooled buffer no faster than the gate grants memory (gate.go), and a slot is only taken once
// it is complete, so a slow client holds none. The protocol's decoder builds a series.Batch within the bounds of its format
// (bounds.go) and counts what it has to leave out. Imports are streamed in pieces (stream.go).
//
// Ownership: the store may use the batch until Append returns; then every buffer
// goes back to the pool. Histograms, exemplar labels and metadata texts share no
// memory with the buffers.
//
// Sources: the remote-write specifications 1.0 and 2.0; prompb/types.proto and
// prompb/io/prometheus/write/v2/types.proto of the Prometheus module.
package remote
