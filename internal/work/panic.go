package work

import (
	"errors"
	"fmt"
	"net/http"
	"runtime/debug"
)

// workerPanic is a worker's panic that is raised again in the caller's goroutine, whose own stack
// does not show the faulty line.
type workerPanic struct {
	value any
	stack []byte
}

// withStack adds the current stack to a recovered value. Call it in the deferred function, while
// the frames that panicked are still there.
func withStack(value any) any {
	if nested, ok := value.(*workerPanic); ok {
		return nested
	}
	if err, ok := value.(error); ok && errors.Is(err, http.ErrAbortHandler) {
		return value // It is not a fault, and net/http compares it by identity.
	}
	return &workerPanic{value: value, stack: debug.Stack()}
}

func (p *workerPanic) Error() string { return fmt.Sprintf("%v\n\n%s", p.value, p.stack) }

func (p *workerPanic) Unwrap() error {
	err, _ := p.value.(error)
	return err
}

// RuntimeError implements runtime.Error. Prometheus' engine logs only such panics, and treats the
// others as ordinary query errors.
func (*workerPanic) RuntimeError() {}
