// Package tables tells which tables a tenant has and which of them a name means, and
// makes those that are not read from sample files: exemplars and the schema system.
// A statement that is restricted by label sees only the tables, columns and rows of
// its own series: see restricted.go.
//
// Every metric is a table of its name: time, value, one column a label (NULL where
// a series has no such label), and, where the metric has them, count and sum of
// native histograms and start_time. A label named like one of these, or like
// another label but for letter case, is the column label_<name>, unless a label
// has exactly that name, in which case the prefix is repeated. samples holds all
// metrics with __name__; exemplars the exemplars. The schema metric holds every
// metric's table again, for metrics that are called samples or exemplars. The
// schema system describes the store: metrics, labels, files, partitions, queries.
// Staleness markers are hidden. Times are TIMESTAMPTZ, in UTC.
//
// "metric@5m" holds all samples of the metric, grouped into intervals of 5 minutes: time is the end of an interval, and the other
// columns are count, min, max, sum, first, last, first_time, last_time, increase_within and the labels. It is listed only if
// downsampling has stored such rows. A metric of that very name is shown instead.
package tables
