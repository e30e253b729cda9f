package series

// StoreFormat is the format version of a whole store. It determines what nodes may write, and never falls.
type StoreFormat int

const (
	// BaseFormat is that of release 0.4.0.
	BaseFormat StoreFormat = 1
	// SplitIndexFormat adds series indexes that are read in parts.
	SplitIndexFormat StoreFormat = 2
	// LatestFormat is the highest that this binary supports.
	LatestFormat = SplitIndexFormat
)
