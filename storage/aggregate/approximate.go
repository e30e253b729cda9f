package aggregate

import "errors"

// ErrApproximate is wrapped by the warning of a query whose windows do not align with the downsampled data that it read.
var ErrApproximate = errors.New("approximate result")
