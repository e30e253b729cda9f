package scan

import (
	"errors"

	"herringbone/storage/read"
	"herringbone/storage/series"
)

// This file bounds the rows that are read by index. They are chosen by an estimate that assumes evenly spaced samples, so a time
// range of a series with a long gap can have any number more.

var errTooManyIndexed = errors.New("the step has too many rows to be read by index")

// doesNotFit reports whether the rows that were read by index are too many, or too large for the worker. A scan needs less memory.
func doesNotFit(err error) bool {
	var worker interface{ ExceedsMemory() bool }
	return errors.Is(err, errTooManyIndexed) || errors.Is(err, read.ErrTooManyWitnesses) || errors.As(err, &worker) && worker.ExceedsMemory()
}

// rowQuota is the number of rows that some series may return together.
type rowQuota struct {
	left int64
}

// exceeded reports whether rows were left out.
func (q *rowQuota) exceeded() bool { return q.left < 0 }

// apply returns series that have no samples once the quota is exceeded. They return no error, so that the worker gets a valid stream.
func (q *rowQuota) apply(list []series.Series) []series.Series {
	out := make([]series.Series, len(list))
	for i, s := range list {
		out[i] = &quotaSeries{Series: s, quota: q}
	}
	return out
}

type quotaSeries struct {
	series.Series
	quota   *rowQuota
	counted int64 // A series that is read again counts only once.
}

func (s *quotaSeries) Read(dst *series.Samples) error {
	if !s.quota.exceeded() {
		if err := s.Series.Read(dst); err != nil {
			return err
		}
		s.quota.left -= int64(dst.Len()) - s.counted
		s.counted = int64(dst.Len())
	}
	if s.quota.exceeded() {
		dst.Reset()
	}
	return nil
}
