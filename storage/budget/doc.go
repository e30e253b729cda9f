// Package budget bounds the memory that all queries of a process use together.
//
//	memory.go  the budget, and each query's reservation
//	spare.go   memory that only makes a query faster, and is never waited for
//	tally.go   reserving for a structure that grows in small steps
//	heap.go    whether the process is close to its memory limit
package budget
