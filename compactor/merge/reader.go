package merge

import "io"

// refresher is an object that is read through a cache. Refresh discards a range whose checksum was wrong.
type refresher interface{ Refresh(off, n int64) }

// reader reads an input at the job's pace. It keeps the object's Refresh method, or one corrupt download would fail every
// retry, and put an intact file in quarantine.
func (w *task) reader(object io.ReaderAt) io.ReaderAt {
	paced := w.pace.Reader(object)
	if r, ok := object.(refresher); ok {
		return struct {
			io.ReaderAt
			refresher
		}{paced, r}
	}
	return paced
}
