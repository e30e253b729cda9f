package restrict

import "regexp"

// objectPath matches the name of a data file with its directories, also inside a URL. They never contain spaces or quotes.
var objectPath = regexp.MustCompile(`[^\s"]*(?:/|%2F)(L\d+-\w+\.parquet)`)

// Redact removes the directories of data files from the message of an error for a restricted caller. They contain the values of
// the partition labels, which may be those of hidden series. The file's ID remains, so that an administrator can find it.
func (f Filter) Redact(err error) error {
	if err == nil || !f.Restricts() || !objectPath.MatchString(err.Error()) {
		return err
	}
	return &redactedError{err}
}

type redactedError struct{ cause error }

func (e *redactedError) Error() string { return objectPath.ReplaceAllString(e.cause.Error(), "$1") }
func (e *redactedError) Unwrap() error { return e.cause }

// redactedSet covers the errors of a set that opens its files as it advances.
type redactedSet[S labelled] struct {
	set[S]
	filter Filter
}

func (s redactedSet[S]) Err() error { return s.filter.Redact(s.set.Err()) }
