package read

import (
	"context"
	"errors"
	"fmt"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// SelectStored is Select for the raw files of a snapshot that the caller has taken, without the samples in memory. Repeating it
// returns the same samples, whatever is written or deleted meanwhile.
func (r *Reader) SelectStored(ctx context.Context, snapshot *manifest.Snapshot, t series.Tenant, q series.Query) (series.Set, error) {
	set := &seriesSet{files: r.files, query: q, trace: series.TraceOf(ctx).Begin(q)}
	lists, err := set.openFiles(ctx, snapshot, snapshot.Files(t, manifest.Samples, q.MinT, q.MaxT, q.Matchers...))
	if err == nil {
		err = set.merge(ctx, lists, nil)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("select stored series: %w", err), set.Close())
	}
	set.prepareReads(ctx, set.planSamples)
	return set, nil
}
