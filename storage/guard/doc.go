// Package guard records in a data directory how far its node has seen the catalog. A Guard stops a node whose shared
// catalog has lost commits, or was restored from a backup. Package rebuild has the remedies.
package guard
