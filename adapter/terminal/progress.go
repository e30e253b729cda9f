package terminal

import (
	"fmt"
	"io"
	"os"
	"time"

	"github.com/schollz/progressbar/v3"
	"golang.org/x/term"
)

// This file shows how far long work of the command line is: a bar on a terminal,
// and a plain line now and then where there is none, as in the log of a job.

const (
	barEvery  = 200 * time.Millisecond
	lineEvery = 10 * time.Second
)

// Of is how much is done of how much, in any unit. A total of 0 is not known yet.
type Of func() (done, total int64)

// Show asks of again and again and shows it on w, under the name of the work, until stop is
// called. Then the bar is taken away, so that results stand alone. Work that is over within
// seconds leaves no line. of is called by another goroutine, stop once.
func Show(w *os.File, name string, of Of) (stop func()) {
	if IsTerminal(w) {
		return every(barEvery, newBar(w, name).show, of)
	}
	return every(lineEvery, func(done, total int64) { line(w, name, done, total) }, of)
}

// IsTerminal reports whether w is one.
func IsTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// every calls show at intervals until stop is called. stop waits for the last call.
func every(d time.Duration, show func(done, total int64), of Of) (stop func()) {
	over, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		tick := time.NewTicker(d)
		defer tick.Stop()
		for {
			select {
			case <-over:
				show(-1, 0)
				return
			case <-tick.C:
				show(of())
			}
		}
	}()
	return func() {
		close(over)
		<-ended
	}
}

// line writes one; done is negative at the end.
func line(w io.Writer, name string, done, total int64) {
	if done >= 0 && total > 0 {
		fmt.Fprintf(w, "%s: %d%% done\n", name, min(done, total)*100/total)
	}
}

// bar is one on a terminal.
type bar struct{ *progressbar.ProgressBar }

func newBar(w io.Writer, name string) bar {
	return bar{progressbar.NewOptions64(-1, progressbar.OptionSetWriter(w), progressbar.OptionSetDescription(name),
		progressbar.OptionSetWidth(40), progressbar.OptionSetPredictTime(true),
		progressbar.OptionSetSpinnerChangeInterval(0))} // Otherwise, a goroutine of the library redraws the bar even after it is cleared.
}

// show draws it, and clears it at the end, when done is negative. A terminal that cannot be
// written to is not worth an error.
func (b bar) show(done, total int64) {
	switch {
	case done < 0:
		_ = b.Clear()
	case total > 0:
		if b.GetMax64() != total {
			b.ChangeMax64(total)
		}
		_ = b.Set64(min(done, total-1)) // At its end it would not be drawn any more.
	}
}
