// Package logstore names, encodes, lists, reads, writes and trims the objects of the catalog log in a bucket. It does not
// use the database: package journal decides what to write, and applies what is read. ../journal/LOG.md specifies the protocol.
package logstore
