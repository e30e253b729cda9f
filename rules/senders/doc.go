// Package senders tracks up to what time a tenant's samples have arrived. It tells rules which senders to wait for after an
// outage (senders.go), and which recorded results to repair after late samples (late.go).
package senders
