package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/tsdb/chunkenc"

	"herringbone/internal/human"
	"herringbone/remote"
	"herringbone/remote/pipeline"
	"herringbone/remote/table"
	"herringbone/storage/series"
)

// tableBatch is a table.Sink that collects a batch.
type tableBatch struct {
	series.Batch
	series.Written // Only Rejected is used.

	replaced pipeline.Replacements
	bytes    int
	full     func() error // If set, it is called to empty the batch when that has grown to tableBatchBytes.
}

// tableBatchBytes is the window in which every conflict between two values for one timestamp is detected.
const tableBatchBytes = 16 << 20

func (b *tableBatch) Series(key string, samples []series.Sample, histograms []series.Histogram) error {
	const entryBytes, sampleBytes, histogramBytes = 48, 24, 1024
	b.Entries = append(b.Entries, series.Entry{Key: []byte(key), Samples: int32(len(samples)), Histograms: int32(len(histograms))})
	b.Batch.Samples, b.Batch.Histograms = append(b.Batch.Samples, samples...), append(b.Batch.Histograms, histograms...)
	if b.bytes += len(key) + entryBytes + sampleBytes*len(samples) + histogramBytes*len(histograms); b.bytes < tableBatchBytes || b.full == nil {
		return nil
	}
	return b.full()
}

// drain passes the valid series of the batch to a function, and empties it.
func (b *tableBatch) drain(to func(labels.Labels, []series.Sample, []series.Histogram) error) error {
	if err := pipeline.RejectConflicts(&b.Batch, nil, &b.Written, func(int64) error { return nil }); err != nil {
		return err
	}
	b.replaced.Observe(&b.Batch)
	var builder labels.ScratchBuilder
	samples, histograms := b.Batch.Samples, b.Batch.Histograms
	for _, e := range b.Entries {
		if ls, err := series.ParseKey(e.Key, &builder, series.Limits{}); err != nil {
			b.Reject(series.ReasonLabels, e.Len(), err.Error)
		} else if err := to(ls, samples[:e.Samples], histograms[:e.Histograms]); err != nil {
			return err
		}
		samples, histograms = samples[e.Samples:], histograms[e.Histograms:]
	}
	b.Reset()
	b.bytes = 0
	return nil
}

func describeRejection(r series.Rejection) string {
	return fmt.Sprintf("%s (for example %s)", human.Count(r.Count, "value"), r.Example)
}

// ErrReplacedValues means that a file was imported to its end, but that later rows replaced values of earlier ones.
var ErrReplacedValues = errors.New("the file has conflicting rows")

// WriteParquet imports a file. Values that cannot be read count as read, but not as written. The requests are sent one
// after the other, so that the later of two rows wins.
func (w *Writer) WriteParquet(ctx context.Context, f *ParquetFile) error {
	b, m, it := &tableBatch{}, newMessage(), &storedIterator{}
	b.full = func() error {
		return b.drain(func(ls labels.Labels, samples []series.Sample, histograms []series.Histogram) error {
			// Remote write requires time order. The sort is stable, so that the later of two rows still wins.
			slices.SortStableFunc(samples, func(a, b series.Sample) int { return cmp.Compare(a.T, b.T) })
			slices.SortStableFunc(histograms, func(a, b series.Histogram) int { return cmp.Compare(a.T, b.T) })
			return w.series(ctx, m, ls, it.over(samples, histograms))
		})
	}
	err := f.Read(b, math.MaxInt64)
	if err == nil {
		err = b.full()
	}
	if err == nil {
		err = w.flush(ctx, m)
	}
	for _, r := range b.Rejected {
		w.Read.Add(int64(r.Count))
		w.recordRejection(describeRejection(r))
	}
	if report := b.replaced.Report(); err == nil && report != "" {
		return fmt.Errorf("%w: %s", ErrReplacedValues, report)
	}
	return err
}

// over restarts the iterator on floats followed by histograms.
func (it *storedIterator) over(samples []series.Sample, histograms []series.Histogram) chunkenc.Iterator {
	s := &it.samples
	s.Times, s.Values, s.Starts, s.Histograms, it.i = s.Times[:0], s.Values[:0], s.Starts[:0], nil, -1
	for _, one := range samples {
		s.Times, s.Values, s.Starts = append(s.Times, one.T), append(s.Values, one.V), append(s.Starts, one.Start)
	}
	for _, h := range histograms {
		s.AppendHistogram(h)
	}
	return it
}

// ErrUnreadableValues is returned by a preview that has printed rejections.
var ErrUnreadableValues = errors.New("some values cannot be read")

// PreviewParquet prints the mapping of a file, and the series and problems of its first rows.
func PreviewParquet(f *ParquetFile, out io.Writer) error {
	b := &tableBatch{}
	if err := f.Read(b, 1); err != nil {
		return err
	}
	read, all := f.Progress()
	return b.preview(f.Mapping.String(), read == all, out)
}

// PreviewCSV is PreviewParquet for a CSV file, which may be compressed.
func PreviewCSV(file io.Reader, o table.Options, out io.Writer) error {
	text, whole, err := remote.FirstPiece(file)
	if err != nil {
		return err
	}
	b, csv := &tableBatch{}, table.NewCSV(o)
	end, _ := csv.Scan(text, !whole)
	if err := csv.Decode(text[:end], 1, 0, b); err != nil {
		return err
	}
	if whole {
		csv.EndTable()
	}
	mapping := ""
	if m := csv.Mapping(); m != nil {
		mapping = m.String()
	}
	return b.preview(mapping, whole, out)
}

func (b *tableBatch) preview(mapping string, whole bool, out io.Writer) error {
	const shownSeries = 10
	var text strings.Builder
	seen, total := map[uint64]bool{}, 0
	err := b.drain(func(ls labels.Labels, samples []series.Sample, histograms []series.Histogram) error {
		known := seen[ls.Hash()]
		seen[ls.Hash()], total = true, total+len(samples)+len(histograms)
		switch {
		case known || len(seen) > shownSeries:
		case len(samples) > 0:
			fmt.Fprintf(&text, "%s %v at %s\n", appendSeries(nil, ls), samples[0].V, formatTime(samples[0].T))
		default:
			fmt.Fprintf(&text, "%s histogram at %s\n", appendSeries(nil, ls), formatTime(histograms[0].T))
		}
		return nil
	})
	for _, r := range b.Rejected {
		fmt.Fprintf(&text, "rejected: %s\n", describeRejection(r))
		err = ErrUnreadableValues
	}
	part := "The start of the file"
	if whole {
		part = "The file"
		if err == nil && total == 0 && mapping != "" {
			err = errors.New("the file has no samples")
		}
	}
	_, printErr := fmt.Fprintf(out, "%s\n%s\n%s has %s in %d series. Nothing was imported.\n", mapping, &text, part, human.Count(total, "sample"), len(seen))
	return errors.Join(err, printErr)
}
