package series

// Part is a consecutive piece of a series that can be read on its own.
type Part struct {
	// Stored is an upper bound on the number of samples that Read loads from files, or 0 if that is unknown.
	Stored int64
	// Read is like Series.Read, for the samples of this part.
	Read func(dst *Samples) error
}

// Parts splits a series into parts, in time order, so that a long series need not be in memory all at once. A part
// has about size samples, or more if the series cannot be split further.
func Parts(s Series, size int64) []Part {
	if p, ok := s.(interface{ Parts(size int64) []Part }); ok {
		return p.Parts(size)
	}
	return []Part{{Read: s.Read}}
}
