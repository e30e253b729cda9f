package work

import (
	"runtime"
	"sync"
	"sync/atomic"
)

// This file shares the work of one query out to several cores.

// Cores is how many goroutines should compute at once.
func Cores() int { return runtime.GOMAXPROCS(0) }

// Run calls work for 0 … n-1 at the same time, for 0 in this goroutine, and returns when all
// calls have. If one panics, Run calls stop, which may end the others early, and then panics
// itself, with the worker's stack: in the caller's goroutine a server recovers it.
func Run(n int, stop func(), work func(i int)) {
	panics := make([]any, n)
	one := func(i int) {
		defer func() {
			if value := recover(); value != nil {
				panics[i] = withStack(value)
				stop()
			}
		}()
		work(i)
	}
	var wg sync.WaitGroup
	for i := 1; i < n; i++ {
		wg.Go(func() { one(i) })
	}
	if n > 0 {
		one(0)
	}
	wg.Wait()
	for _, p := range panics {
		if p != nil {
			panic(p)
		}
	}
}

// EachPart is Run for calls that cannot be stopped early.
func EachPart(n int, fn func(i int)) { Run(n, func() {}, fn) }

// EachOf calls fn with the numbers below n, in order, as cores are free. After an error no
// more are called; it returns that of the lowest number.
func EachOf(n int, fn func(i int) error) error { return EachWith(Cores(), n, fn) }

// EachWith is EachOf with the given number of goroutines.
func EachWith(workers, n int, fn func(i int) error) error {
	errs := make([]error, n)
	var next atomic.Int64
	var failed atomic.Bool
	EachPart(min(workers, n), func(int) {
		for i := int(next.Add(1)) - 1; i < n && !failed.Load(); i = int(next.Add(1)) - 1 {
			if errs[i] = fn(i); errs[i] != nil {
				failed.Store(true)
			}
		}
	})
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}
