package head

// Frames returns the number of the last frame in memory, by origin. Unlike Positions, it includes the frames that were
// fetched from other replicas without being written to the WAL.
func (r *RecordReader) Frames() map[uint64]uint64 {
	last := map[uint64]uint64{}
	for _, o := range r.all() {
		if n := o.Number(); o.id != 0 && n > 0 {
			last[o.id] = n
		}
	}
	return last
}
