package series

// Cardinality is how many series of a set have each value of each label.
type Cardinality struct {
	Series uint64
	Labels map[string][]ValueCount // By label name. The values are distinct, in any order, and there is at least one.
}

// ValueCount is the number of series that have one value of a label.
type ValueCount struct {
	Value  string
	Series uint64
}
