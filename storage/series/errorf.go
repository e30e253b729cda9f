package series

import "fmt"

// Errorf formats an error as fmt.Errorf does and assigns it a class, such as
// ErrInvalid. The class matches with errors.Is but is not part of the message.
func Errorf(class error, format string, args ...any) error {
	return &classified{class: class, err: fmt.Errorf(format, args...)}
}

type classified struct{ class, err error }

func (e *classified) Error() string { return e.err.Error() }

func (e *classified) Unwrap() []error { return []error{e.err, e.class} }
