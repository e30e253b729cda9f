// Package oldwal recovers the samples of WAL segments that were set aside, because the store has continued without them.
package oldwal
