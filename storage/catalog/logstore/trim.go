package logstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"herringbone/storage/bucket"
)

// Retention is how long Trim keeps an entry that no checkpoint needs.
const Retention = 3 * 24 * time.Hour

// Trim keeps the last two checkpoints of an epoch, the entries after them and all recent entries, but nothing up to an erasure.
// It also keeps the checkpoints of earlier epochs that stillNeeded returns.
func (b Store) Trim(ctx context.Context, p LogPosition, now func() time.Time, stillNeeded func(Index) ([]Checkpoint, error)) error {
	x, err := b.Index(ctx)
	kept := slices.DeleteFunc(slices.Clone(x.Checkpoints), func(c Checkpoint) bool { return c.Epoch != p.Epoch || c.Seq <= p.Erased })
	kept = kept[max(0, len(kept)-2):]
	if err != nil || len(kept) == 0 {
		return err
	}
	var entries []string
	enough := errors.New("the remaining entries are kept")
	mark, cutoff := x.Trimmed, now().Add(-Retention)
	if p.Erased > 0 {
		mark = max(mark, p.Erased+1)
	}
	err = b.List(ctx, EntryPrefix, func(i bucket.Info) error {
		var seq int64
		if n, _ := fmt.Sscanf(i.Name, EntryPrefix+"%d", &seq); n == 0 {
			return nil
		}
		if seq >= mark && (seq >= kept[0].Seq || i.Modified.After(cutoff)) {
			return enough
		}
		entries, mark = append(entries, i.Name), max(mark, seq+1)
		return nil
	})
	if err != nil && !errors.Is(err, enough) {
		return err
	}
	if mark > x.Trimmed {
		if err := b.Touch(ctx, fmt.Sprintf("%s%016d", trimPrefix, mark)); err != nil {
			return err
		}
	}
	if _, err := bucket.DeleteAll(ctx, b.Bucket, entries); err != nil {
		return err
	}
	abandoned, err := stillNeeded(x)
	if err != nil {
		return err
	}
	for _, c := range x.Checkpoints {
		needed := slices.Contains(kept, c) || slices.Contains(abandoned, c)
		mayStartLaterEpoch := c.Epoch > p.Epoch && c.Seq > kept[0].Seq
		if !needed && !mayStartLaterEpoch {
			x.obsolete = append(x.obsolete, c.Name)
		}
	}
	_, err = bucket.DeleteAll(ctx, b.Bucket, x.obsolete)
	return err
}
