package remote

import (
	"math"
	"net/http"

	"herringbone/internal/human"
	"herringbone/remote/pipeline"
	"herringbone/storage/series"
)

// bounds limit what one request may decode to. Each format sets those that fit it; zero means no limit.
type bounds struct {
	// bytes is the memory of the batch: keys, entries, samples, and whatever else the format charges.
	bytes int64
	// The counts are for formats in which a valid element has a known minimum size. Histograms and exemplars also
	// count as samples.
	series, samples, histograms, metadata int
}

// remoteWriteBounds follow from the encoding. A real sample takes at least 9 bytes, a series with one sample 15, and a
// histogram with a zero threshold 22. Each series of 2.0 can carry metadata. The constants leave room for small requests
// with tiny timestamps.
func remoteWriteBounds(size int) bounds {
	return bounds{series: size/15 + 1024, samples: size/8 + 2048, histograms: size/22 + 1024, metadata: size/15 + 1024}
}

// budget enforces bounds and reserves the memory of the batch as it grows.
type budget struct {
	left       bounds
	maxBytes   int64
	reserve    func(int64) error
	unreserved int64 // Charged, but less than is worth a call to reserve.
	reserved   int64
}

func newBudget(b bounds, reserve func(int64) error) budget {
	for _, n := range [...]*int{&b.series, &b.samples, &b.histograms, &b.metadata} {
		if *n == 0 {
			*n = math.MaxInt
		}
	}
	if b.bytes == 0 {
		b.bytes = math.MaxInt64
	}
	return budget{left: b, maxBytes: b.bytes, reserve: reserve}
}

// charge accounts for n bytes that are about to be allocated. Memory is reserved in steps of at least 64 KiB, and each
// step also fails if the client has disconnected.
func (b *budget) charge(n int64) error {
	if b.unreserved += n; b.unreserved < pipeline.ArenaBlock {
		return nil
	}
	return b.reserveCharged()
}

func (b *budget) reserveCharged() error {
	n := b.unreserved
	b.unreserved = 0
	if b.left.bytes -= n; b.left.bytes < 0 {
		return refuse(http.StatusRequestEntityTooLarge, "the request expands to more than %s of labels and samples; send smaller requests or fewer labels", human.Bytes(b.maxBytes))
	}
	b.reserved += n
	return b.reserve(n)
}

// take counts one element against a bound and charges its memory.
func (b *budget) take(left *int, bytes int64) error {
	if *left--; *left < 0 {
		return errImplausible
	}
	return b.charge(bytes)
}

// count is called before each sample, histogram or exemplar is added.
func (b *budget) count() error { return b.take(&b.left.samples, pipeline.SampleBytes) }

var errImplausible = series.Errorf(series.ErrInvalid, "malformed request: it contains more series or samples than valid data of its size can hold")
