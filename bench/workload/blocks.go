package workload

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb"
	"github.com/prometheus/prometheus/tsdb/chunkenc"

	"herringbone/storage/series"
)

// Blocks are the float samples in a directory of Prometheus TSDB blocks. Recent samples are moved back by whole days, so
// that their days have closed and can be compacted. Close must be called.
type Blocks struct {
	blocks     []*tsdb.Block
	minT, maxT int64 // Both included, before the shift.
	shift      int64
}

// OpenBlocks opens the blocks in a directory, and only reads them. It ignores the WAL.
func OpenBlocks(dir string, now time.Time) (*Blocks, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	b := &Blocks{minT: math.MaxInt64, maxT: math.MinInt64}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if _, err := os.Stat(filepath.Join(path, "meta.json")); err != nil && !errors.Is(err, os.ErrPermission) {
			continue
		}
		block, err := tsdb.OpenBlock(slog.New(slog.DiscardHandler), path, nil, nil)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("open block %s: %w", path, err), b.Close())
		}
		b.blocks = append(b.blocks, block)
		b.minT, b.maxT = min(b.minT, block.MinTime()), max(b.maxT, block.MaxTime()-1)
	}
	if len(b.blocks) == 0 {
		return nil, series.Errorf(series.ErrInvalid, "no TSDB blocks found in %s: specify the directory that contains them, such as a snapshot of Prometheus", dir)
	}
	const closedAfter = 3 * Day
	b.shift = min(0, now.Add(-closedAfter).Sub(time.UnixMilli(b.maxT)).Truncate(Day).Milliseconds())
	return b, nil
}

// Close closes the blocks.
func (b *Blocks) Close() (err error) {
	for _, block := range b.blocks {
		err = errors.Join(err, block.Close())
	}
	return err
}

// Range returns the time range of the samples, without its end.
func (b *Blocks) Range() (from, to time.Time) {
	return time.UnixMilli(b.minT + b.shift), time.UnixMilli(b.maxT + b.shift + 1)
}

// Each calls f for each series that has samples in a time range, without its end. Overlapping blocks are merged.
func (b *Blocks) Each(ctx context.Context, from, to time.Time, f func(labels.Labels, []prompb.Sample) error) (err error) {
	minT, maxT := from.UnixMilli()-b.shift, to.UnixMilli()-b.shift-1
	var sets []storage.SeriesSet
	for _, block := range b.blocks {
		if !block.OverlapsClosedInterval(minT, maxT) {
			continue
		}
		q, openErr := tsdb.NewBlockQuerier(block, minT, maxT)
		if openErr != nil {
			return openErr
		}
		defer func() { err = errors.Join(err, q.Close()) }()
		sets = append(sets, q.Select(ctx, true, nil, labels.MustNewMatcher(labels.MatchNotEqual, labels.MetricName, "")))
	}
	set := storage.NewMergeSeriesSet(sets, 0, storage.ChainedSeriesMerge)
	var samples []prompb.Sample
	for set.Next() {
		samples = samples[:0]
		it := set.At().Iterator(nil)
		for kind := it.Next(); kind != chunkenc.ValNone; kind = it.Next() {
			if kind == chunkenc.ValFloat {
				t, v := it.At()
				samples = append(samples, prompb.Sample{Timestamp: t + b.shift, Value: v})
			}
		}
		if it.Err() != nil {
			return it.Err()
		}
		if len(samples) == 0 {
			continue
		}
		if err := f(set.At().Labels(), samples); err != nil {
			return err
		}
	}
	return set.Err()
}

// Send passes the samples of a time range to send as remote-write 1.0 requests, one series after another.
func (b *Blocks) Send(ctx context.Context, from, to time.Time, send func(Request) error) error {
	const samplesPerRequest = 50_000
	var body []byte
	count := 0
	flush := func() error {
		if count == 0 {
			return nil
		}
		request := Request{Bytes: snappy.Encode(nil, body), Samples: count}
		body, count = body[:0], 0
		return send(request)
	}
	err := b.Each(ctx, from, to, func(ls labels.Labels, samples []prompb.Sample) error {
		// Concatenated messages are one message with all their series.
		one, err := (&prompb.WriteRequest{Timeseries: []prompb.TimeSeries{{Labels: prompb.FromLabels(ls, nil), Samples: samples}}}).Marshal()
		if err != nil {
			return err
		}
		body, count = append(body, one...), count+len(samples)
		if count < samplesPerRequest {
			return nil
		}
		return flush()
	})
	if err != nil {
		return err
	}
	return flush()
}
