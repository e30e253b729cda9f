package promql

import (
	"context"
	"io"
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/budget"
	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/series"
)

const (
	// exportPartSamples is about how many samples of a series an export holds in memory at a time.
	exportPartSamples = 100_000

	// Estimated memory in bytes: the output buffers, and a sample as it is read and merged.
	exportBufferBytes = 64 << 10
	exportSampleBytes = 48
)

// writeSet writes the series of a set within the limits of the admitted query, except those that match an earlier
// selector. It counts the series first, so that too many of them fail the request before it has a status.
func (e *exporter) writeSet(ctx context.Context, set series.Set, earlier [][]*labels.Matcher) error {
	var found []series.Series
	for set.Next() {
		s := set.At()
		if !slices.ContainsFunc(earlier, func(m []*labels.Matcher) bool { return series.Matches(s.Labels(), m) }) {
			found = append(found, s)
		}
	}
	if err := set.Err(); err != nil {
		return err
	}
	if err := limits.QueryOf(ctx).AddSeries(len(found)); err != nil {
		return err
	}
	var samples series.Samples
	for _, s := range found {
		for _, part := range series.Parts(s, exportPartSamples) {
			if err := e.read(ctx, part, &samples); err != nil {
				return limits.WrapTimeout(ctx, err)
			}
			if err := e.write(s.Labels(), &samples); err != nil {
				return err
			}
		}
	}
	return nil
}

// read reads one part into dst. It reserves memory for samples from files before it reads them. The size of unflushed
// samples and of histograms is only known afterwards.
func (e *exporter) read(ctx context.Context, part series.Part, dst *series.Samples) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := e.reserve(ctx, part.Stored*exportSampleBytes); err != nil {
		return err
	}
	dst.Reset()
	if err := part.Read(dst); err != nil {
		return err
	}
	queries.Of(ctx).Read(dst.Len())
	if err := limits.QueryOf(ctx).AddSamples(dst.Len()); err != nil {
		return err
	}
	return e.reserve(ctx, int64(dst.Len())*exportSampleBytes+dst.HistogramBytes())
}

// reserve grows the reservation to fit a part of the given size. All parts are read into the same arrays.
func (e *exporter) reserve(ctx context.Context, size int64) error {
	more := size + exportBufferBytes - e.reserved
	if more <= 0 {
		return nil
	}
	if err := budget.Reserve(ctx, more); err != nil {
		return err
	}
	e.reserved += more
	return nil
}

// startedWriter records whether anything was written, after which the status of a response cannot change.
type startedWriter struct {
	io.Writer
	started bool
}

func (w *startedWriter) Write(b []byte) (int, error) {
	w.started = true
	return w.Writer.Write(b)
}
