package ring

import (
	"errors"
	"fmt"
	"net/http"
	"slices"

	"herringbone/storage/budget"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// This file tells a caller why a replica has refused its request. A lack of query memory is neither a fault of the replica nor an
// outage of its shard, so it has statuses of its own.

const (
	statusNoMemory = http.StatusTooManyRequests     // Other reads hold the replica's query memory.
	statusTooLarge = http.StatusUnprocessableEntity // The read needs more than the replica has.
)

// refusalStatus returns the status with which a node reports an error to another node.
func refusalStatus(err error) int {
	switch {
	case errors.Is(err, status.ErrSaturated):
		return statusNoMemory
	case errors.As(err, new(*budget.TooLargeError)):
		return statusTooLarge
	case errors.Is(err, series.ErrInvalid):
		return http.StatusBadRequest
	}
	return http.StatusServiceUnavailable
}

func lacksMemory(err error) bool {
	code := statusOf(err)
	return code == statusNoMemory || code == statusTooLarge
}

// allFailed returns the error for a request that no replica has served. A replica that refuses for lack of memory may serve
// a retry, so the shard does not count as unavailable then, whatever the others have said.
func (s *shardNodes) allFailed(errs []error) error {
	anyWith := func(code int) bool {
		return slices.ContainsFunc(errs, func(err error) bool { return statusOf(err) == code })
	}
	causes := errors.Join(errs...)
	switch { // The first two do not wrap the causes, whose timeouts would change their class.
	case anyWith(statusNoMemory):
		return series.Errorf(status.ErrSaturated, "the replicas of shard %d are overloaded: %s", s.number, causes.Error())
	case anyWith(statusTooLarge):
		return &budget.TooLargeError{Text: fmt.Sprintf("the query is too large for the replicas of shard %d: %s", s.number, causes.Error())}
	}
	return series.Errorf(series.ErrNotReady, "no replica of shard %d responded: %w", s.number, causes)
}
