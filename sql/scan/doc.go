// Package scan delivers the stored samples that an SQL statement needs to its worker.
package scan
