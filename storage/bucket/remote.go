package bucket

import "context"

// Remote is what a bucket in an object store can do beyond Bucket.
//
// Callers get it from Bucket.Remote, not by a type assertion. A wrapper that embeds a Bucket would hide an optional
// interface without any error, and every read through it would be slow.
type Remote interface {
	// OpenSized opens an object of a known size without a request. A missing object or a wrong size is an error of its reads.
	OpenSized(name string, size int64) (Object, error)
	// CopyFrom makes the store copy the object of the same name from another bucket, so that its bytes do not pass through
	// this process. It returns false and leaves no copy if the store cannot do that, or cannot verify the SHA-256. The caller
	// then copies the bytes itself. An existing object is left as it is.
	CopyFrom(ctx context.Context, from any, name string, size int64, sha256 [32]byte) (bool, error)
	// Concurrency is the number of requests that the node makes at the same time.
	Concurrency() int
	// CacheBytes is the size limit of the local cache.
	CacheBytes() int64
}

// OpenSized opens an object of a known size. In an object store, that takes no request.
func OpenSized(ctx context.Context, b Bucket, name string, size int64) (Object, error) {
	if remote := b.Remote(); remote != nil {
		return remote.OpenSized(name, size)
	}
	return b.Open(ctx, name)
}

// Range is a part of an object.
type Range struct{ Offset, Size int64 }

// End returns the offset after the range.
func (r Range) End() int64 { return r.Offset + r.Size }

// ChunkBytes is the unit in which objects are fetched and cached. Smaller chunks would fetch fewer unneeded bytes, and
// larger ones need fewer checksums.
const ChunkBytes = 64 << 10

// Fetcher is an Object that is read through a local cache. A reader that knows what it will read can fill the cache with
// concurrent requests, instead of waiting for one after another.
type Fetcher interface {
	// Missing returns the requests that would bring some ranges into the cache. Neighbouring ranges share a request. It may
	// reorder its argument.
	Missing(ranges []Range) []Range
	// Fetch makes one of those requests, or waits for another reader that is making it. It returns the number of bytes that it
	// has requested, and needs as much memory.
	Fetch(ctx context.Context, r Range) (requested int64, err error)
}
