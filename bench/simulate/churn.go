package simulate

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"time"

	"herringbone/storage/series"
)

// ChurnOptions are the options of Churn.
type ChurnOptions struct {
	Options // Load describes the steady series.
	// Fresh is how many more series there are beside the steady ones, all of which are
	// replaced by new ones every churnLife.
	Fresh int
}

const churnLife = 10 * time.Minute

// churnHour is the state after an hour.
type churnHour struct {
	known int64 // Series.
	heap  int64 // Live bytes.
	files int
}

// Churn writes steady and short-lived series for a simulated day, and says after each
// hour what is left of the latter in memory.
func Churn(ctx context.Context, o ChurnOptions, out io.Writer) error {
	return onNode(ctx, o.Dir, o.Load.Start, func(n *node) error {
		fmt.Fprintf(out, "%5s %12s %12s %8s\n", "hour", "known series", "live MB", "files")
		return churnOn(ctx, o, n, func(hour int, h churnHour) {
			fmt.Fprintf(out, "%5d %12d %12.1f %8d\n", hour, h.known, float64(h.heap)/1e6, h.files)
		})
	})
}

// churnOn calls after with the state after each hour.
func churnOn(ctx context.Context, o ChurnOptions, n *node, after func(hour int, h churnHour)) error {
	perHour := int(time.Hour / o.Load.Step)
	for step := range int(o.Load.Duration / o.Load.Step) {
		now := o.Load.Start.Add(time.Duration(step+1) * o.Load.Step)
		n.clock.set(now)
		life := int(now.Sub(o.Load.Start) / churnLife)
		for from := 0; from < o.Load.Series+o.Fresh; from += weekRequest {
			if _, err := n.store.Append(ctx, series.DefaultTenant, o.batch(from, life, now)); err != nil {
				return err
			}
		}
		if err := n.store.Maintain(ctx); err != nil {
			return err
		}
		if (step+1)%perHour != 0 {
			continue
		}
		if err := n.settle(ctx); err != nil {
			return err
		}
		after((step+1)/perHour, n.afterHour())
	}
	return nil
}

// batch has a sample of each of weekRequest series from number from on.
func (o ChurnOptions) batch(from, life int, at time.Time) *series.Batch {
	b := &series.Batch{}
	for i := from; i < min(from+weekRequest, o.Load.Series+o.Fresh); i++ {
		version := 0
		if i >= o.Load.Series {
			version = life
		}
		var key []byte
		for _, l := range [...][2]string{
			{"__name__", fmt.Sprintf("app_metric_%03d_total", i%200)},
			{"instance", fmt.Sprintf("host-%05d.example.org:9100", i/200)},
			{"job", "application"},
			{"pod", fmt.Sprintf("application-%05d-%05d", i/200, version)},
		} {
			key = series.AppendKeyLabel(key, l[0], l[1])
		}
		b.Entries = append(b.Entries, series.Entry{Key: key, Samples: 1})
		b.Samples = append(b.Samples, series.Sample{T: at.UnixMilli(), V: float64(i)})
	}
	return b
}

func (n *node) afterHour() churnHour {
	runtime.GC()
	runtime.GC() // Pools let go of what they hold in two.
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	h := churnHour{known: n.store.KnownSeries(), heap: int64(m.HeapAlloc)}
	for range n.catalog.Snapshot().All() {
		h.files++
	}
	return h
}
