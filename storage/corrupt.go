package storage

import (
	"time"

	"herringbone/internal/work"
)

// corruptionReporter returns a function that counts and logs a read of a corrupt or missing file. The scrubber may not reach that
// file for weeks. The log is throttled, because every refresh of a dashboard meets the file again.
func (s *Store) corruptionReporter() func(error) {
	throttle := work.NewThrottle(5, time.Minute)
	return func(err error) {
		s.metrics.corruptReads.Inc()
		if suppressed, ok := throttle.Allow(); ok {
			s.log.Error("a query failed because of a corrupt or missing file", "err", err, "suppressed", suppressed)
		}
	}
}
