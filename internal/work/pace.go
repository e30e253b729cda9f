package work

import (
	"context"
	"io"
	runtimemetrics "runtime/metrics"
	"time"

	"golang.org/x/time/rate"
)

// This file keeps a job from taking more than its share of the disk and of the
// processor.
//
// A job calls Step after each small piece of work and reads and writes through its
// Pace. That makes it pause: always, to work no more than its duty, and longer while
// goroutines of requests wait for a core.

// Limiter allows bytes a second, in portions of at most a tenth of that.
func Limiter(bytesPerSecond int64) *rate.Limiter {
	if bytesPerSecond <= 0 {
		return nil
	}
	return rate.NewLimiter(rate.Limit(bytesPerSecond), int(max(bytesPerSecond/10, 4<<10)))
}

// Pace keeps one job from taking more than its share. It is used by the job's
// goroutine.
type Pace struct {
	ctx           context.Context
	reads, writes *rate.Limiter // Shared with other jobs; nil: no limit.
	duty          float64
	dutyUnderLoad float64
	contended     func() bool // Whether somebody waits for a core.

	began  time.Time     // Of the work since the last pause.
	looked time.Time     // When contended was asked last, or the work began.
	paused time.Duration // In all.
}

// NewPace is the pace of a job that begins now. The limiters may be shared with
// other jobs; nil does not limit.
func NewPace(ctx context.Context, reads, writes *rate.Limiter, duty, dutyUnderLoad float64) *Pace {
	now := time.Now()
	return &Pace{
		ctx: ctx, reads: reads, writes: writes, duty: duty, dutyUnderLoad: dutyUnderLoad,
		contended: newContention().waits, began: now, looked: now,
	}
}

// Paused is how long the job paused and waited, in all.
func (p *Pace) Paused() time.Duration { return p.paused }

// Reader is r at this pace.
func (p *Pace) Reader(r io.ReaderAt) io.ReaderAt { return &pacedReader{r, p} }

// Writer returns a writer that writes to w at this pace.
func (p *Pace) Writer(w io.Writer) *PacedWriter { return &PacedWriter{Writer: w, pace: p} }

const (
	workSlice = 20 * time.Millisecond // How long a job works between two pauses.
	// lookSlice is how long it works between two looks at whether others wait: about
	// what a request can lose to it. A look costs a microsecond.
	lookSlice       = 500 * time.Microsecond
	contentionPause = time.Millisecond // How long it pauses between two looks.
)

// Step is called after each small piece of work. It returns the context's error
// when the job is to end.
func (p *Pace) Step() error {
	if err := p.ctx.Err(); err != nil {
		return err
	}
	now := time.Now()
	switch worked := now.Sub(p.began); {
	case earlyCollections.isMarking():
		err := AwaitCollection(p.ctx)
		p.addWait(time.Since(now))
		return err
	case p.duty < 1 && worked >= workSlice:
		return p.pause(rest(worked, p.duty))
	case p.dutyUnderLoad < p.duty && now.Sub(p.looked) >= lookSlice:
		return p.makeWay(now)
	}
	return nil
}

// makeWay pauses as long as somebody waits for a core, but not for longer than
// keeps the job at its share under load.
func (p *Pace) makeWay(now time.Time) error {
	for left := rest(now.Sub(p.looked), p.dutyUnderLoad); left > 0 && p.contended(); left -= contentionPause {
		if err := p.pause(min(left, contentionPause)); err != nil {
			return err
		}
	}
	p.looked = time.Now()
	return nil
}

// rest is the pause that makes work a share of the time.
func rest(worked time.Duration, share float64) time.Duration {
	return time.Duration(float64(worked) * (1 - share) / share)
}

func (p *Pace) pause(d time.Duration) error {
	began := time.Now()
	if err := Sleep(p.ctx, d); err != nil {
		return err
	}
	p.began = time.Now()
	p.looked = p.began
	p.paused += p.began.Sub(began)
	return nil
}

// wait waits until n bytes may pass l. It is a step, too.
func (p *Pace) wait(l *rate.Limiter, n int) error {
	if err := p.Step(); err != nil || l == nil {
		return err
	}
	began := time.Now()
	for n > 0 {
		take := min(n, l.Burst())
		if err := l.WaitN(p.ctx, take); err != nil {
			return err
		}
		n -= take
	}
	p.addWait(time.Since(began))
	return nil
}

// addWait counts a time as a pause, and not as work.
func (p *Pace) addWait(waited time.Duration) {
	p.paused += waited
	p.began, p.looked = p.began.Add(waited), p.looked.Add(waited)
}

// pacedReader reads no faster than its pace.
type pacedReader struct {
	io.ReaderAt
	pace *Pace
}

// ReadAt implements io.ReaderAt.
func (r *pacedReader) ReadAt(b []byte, off int64) (int, error) {
	if err := r.pace.wait(r.pace.reads, len(b)); err != nil {
		return 0, err
	}
	return r.ReaderAt.ReadAt(b, off)
}

// PacedWriter writes no faster than its pace, and counts.
type PacedWriter struct {
	io.Writer
	pace    *Pace
	Written int64 // Bytes.
}

// Write implements io.Writer.
func (w *PacedWriter) Write(b []byte) (int, error) {
	if err := w.pace.wait(w.pace.writes, len(b)); err != nil {
		return 0, err
	}
	n, err := w.Writer.Write(b)
	w.Written += int64(n)
	return n, err
}

// contention knows whether goroutines of this process wait for a core: requests,
// queries and flushes that could go on if a job did not. It is used by one
// goroutine.
type contention struct {
	goroutines [2]runtimemetrics.Sample // Those that run, and those that could.
}

func newContention() *contention {
	c := &contention{}
	c.goroutines[0].Name, c.goroutines[1].Name = "/sched/goroutines/running:goroutines", "/sched/goroutines/runnable:goroutines"
	return c
}

// waits looks now. A goroutine that was woken just now and is about to run counts:
// the answer is a hint.
func (c *contention) waits() bool {
	runtimemetrics.Read(c.goroutines[:])
	n := uint64(0)
	for i := range c.goroutines {
		if v := c.goroutines[i].Value; v.Kind() == runtimemetrics.KindUint64 {
			n += v.Uint64()
		}
	}
	return n > uint64(Cores())
}
