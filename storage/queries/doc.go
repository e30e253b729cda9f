// Package queries knows which queries run on this node, in PromQL and in SQL, what the
// ended ones took, and which metrics were asked for. It shows an operator which queries
// cause the load, lets them cancel one, and lists the metrics that nobody reads.
//
//	tracker.go  queries that run; ending one
//	source.go   where a query came from
//	log.go      log lines for slow, limited and blocked queries
//	usage.go    what ended queries took, by text, over the last hour, and which
//	            metrics were asked for since the start
//	unused.go   the reads and the cost of each metric over days
//	http.go     the usage of metrics as JSON
//	progress.go running queries as JSON
//	ranking.go  the most expensive queries of one or more nodes
//
// Ended queries are summed up by text: a list of the last ones would hold a minute of a busy
// dashboard.
//
// A tenant sees its own queries only: their texts may hold its secrets.
package queries
