package bucket

import "context"

type failFastKey struct{}

// WithFailFast returns a context whose requests to an object store give up after a second or two of errors, and at once if the
// store is already known to be failing. Other reads are retried for the whole timeout.
func WithFailFast(ctx context.Context) context.Context {
	return context.WithValue(ctx, failFastKey{}, true)
}

// FailsFast reports whether a context comes from WithFailFast.
func FailsFast(ctx context.Context) bool { return ctx.Value(failFastKey{}) != nil }

// FailFast applies WithFailFast to the requests of a bucket. It is for callers that retry by themselves, and that others wait for.
func FailFast(b Bucket) Bucket { return failFast{b} }

type failFast struct{ Bucket }

func (b failFast) Create(ctx context.Context, name string) (Writer, error) {
	return b.Bucket.Create(WithFailFast(ctx), name)
}

func (b failFast) Open(ctx context.Context, name string) (Object, error) {
	return b.Bucket.Open(WithFailFast(ctx), name)
}

func (b failFast) Delete(ctx context.Context, name string) error {
	return b.Bucket.Delete(WithFailFast(ctx), name)
}

func (b failFast) List(ctx context.Context, prefix string, fn func(Info) error) error {
	return b.Bucket.List(WithFailFast(ctx), prefix, fn)
}
