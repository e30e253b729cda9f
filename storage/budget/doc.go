// Package budget bounds the memory that all queries of a process use together.
//
//	memory.go       the budget and its lanes
//	reservation.go  what one query holds, and the states that it passes through
//	queue.go        who gets memory first and who gives it back, and why that ends
//	pace.go         when a reader may start
//	restart.go      running a query again after it has given its memory back
//	pattern.go      the memory of compiled regular expressions
//	spare.go        memory that only makes a query faster, and is never waited for
//	tally.go        reserving for a structure that grows in small steps
//	heap.go         whether the process is close to its memory limit
//	errors.go       why a query gets no memory
package budget
