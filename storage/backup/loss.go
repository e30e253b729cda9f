package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"herringbone/internal/fsys"
	"herringbone/storage/catalog"
	"herringbone/storage/wal"
)

// When the store continues without a WAL, acknowledged samples may be gone. The node that decides to continue records that
// in the catalog, so that every node can report it (lossreport.go), also after a restart.
//
// The record is written before the step that it describes, so a crash cannot hide a loss. As a result, one loss can be
// reported many times, and Loss.repeats decides which reports are new. In doubt, a report counts as new.
//
// Some losses leave no trace, and are not reported:
//
//   - An unreplicated node could not call SetWALInUse after its last start, because the catalog was unavailable.
//   - Replicas lose their WALs but keep the rest of their data directories, and with that their identities.
//   - A disk is reverted to a snapshot from after its last flush, or the catalog is unavailable at the next start. Either way,
//     RecordMissingWAL finds a segment. At format version 1, an embedded catalog is reverted along with the WAL.
//   - A salvage looks only at the node that runs it, and not at other unreplicated nodes.

// Loss records that the store has continued without the unflushed part of a WAL.
type Loss struct {
	Cause string `json:"cause"`
	WAL   string `json:"wal"` // Its name in the catalog.
	// Node is set instead of WAL if the catalog does not know the ID of the node's lost data directory.
	Node string `json:"node,omitempty"`
	// Tenures has the replicas that continue, by ID, each with the number of times that its slot has changed hands.
	// It identifies the loss of a shard, which every flush reports until the replicas are in sync.
	Tenures map[string]int64 `json:"tenures,omitempty"`

	// RecordLoss sets the remaining fields. The loss concerns the segments after Flushed, which were written
	// between From and Detected. From is zero if it is unknown.
	Flushed  uint64    `json:"flushed"`
	From     time.Time `json:"from,omitzero"`
	Detected time.Time `json:"detected"`
	// Use distinguishes the losses of one private WAL: see SetWALInUse.
	Use string `json:"use,omitempty"`
}

const (
	lossesProperty = catalog.LossesProperty
	// inUsePrefix is followed by the name of a private WAL: see SetWALInUse. A restore deletes it with the losses.
	inUsePrefix = catalog.WALInUseProperties
	maxLosses   = 32
	// lossNotice is how long a loss is logged by every node that starts. The supplied alert lasts as long.
	lossNotice = 24 * time.Hour
)

// repeats reports whether l is another report of a loss that is already recorded.
func (l *Loss) repeats(recorded Loss) bool {
	if l.WAL != recorded.WAL || l.Node != recorded.Node {
		return false
	}
	if len(recorded.Tenures) > 0 {
		// While all replicas that continued are there, others may join, but nothing more can be lost.
		return l.hasReplicas(recorded.Tenures)
	}
	if len(l.Tenures) > 0 {
		return false // The recorded loss names no replicas, so it is not the one that these continued from.
	}
	// If another process has written to the WAL, or it has been flushed, there were new samples to lose.
	sameSamples := l.Use == recorded.Use && l.Flushed == recorded.Flushed
	stillAnnounced := l.Detected.Sub(recorded.Detected) < lossNotice
	return sameSamples && stillAnnounced
}

// hasReplicas reports whether all these replicas continue after l, without having lost their slots in between.
func (l *Loss) hasReplicas(tenures map[string]int64) bool {
	for id, tenure := range tenures {
		current, present := l.Tenures[id]
		if !present || current != tenure {
			return false
		}
	}
	return true
}

// recentAt reports whether the loss is still being announced at time t.
func (l *Loss) recentAt(t time.Time) bool { return t.Sub(l.Detected) <= lossNotice }

// RecordLoss adds a loss to the catalog, unless it is already recorded.
func RecordLoss(ctx context.Context, c Records, l Loss) error {
	flushes, err := c.Flushes(ctx, l.WAL)
	if err != nil {
		return err
	}
	l.From = flushes.Until()
	l.Flushed, err = c.WALPosition(ctx, l.WAL)
	if err != nil {
		return err
	}
	l.Use, err = c.BucketProperty(ctx, inUsePrefix+l.WAL)
	if err != nil {
		return err
	}
	l.Detected = time.Now().UTC()

	// The check for a repetition is part of the update, because several replicas can report the same loss at once.
	var encodeErr error
	_, err = c.UpdateBucketProperty(ctx, lossesProperty, func(list string) string {
		list, encodeErr = appendLoss(list, l)
		return list
	})
	return errors.Join(err, encodeErr)
}

// appendLoss adds a loss to the encoded list, which keeps the latest maxLosses. After an error, the list is unchanged.
func appendLoss(list string, l Loss) (string, error) {
	all, _ := parseLosses(list) // An unreadable list must not hide a new loss.
	if slices.ContainsFunc(all, l.repeats) {
		return list, nil
	}
	all = append(all, l)
	if len(all) > maxLosses {
		all = all[len(all)-maxLosses:]
	}
	encoded, err := json.Marshal(all)
	if err != nil {
		return list, err
	}
	return string(encoded), nil
}

// SetWALInUse records whether a private WAL may have unflushed samples. use identifies the process that writes to it,
// and is "" once its final flush has succeeded.
func SetWALInUse(ctx context.Context, c Records, name, use string) error {
	recorded, err := c.BucketProperty(ctx, inUsePrefix+name)
	if err != nil {
		return err
	}
	if recorded == use {
		return nil
	}
	_, err = c.UpdateBucketProperty(ctx, inUsePrefix+name, func(string) string { return use })
	return err
}

// HasPrivateWAL reports whether a data directory has a segment of an unreplicated WAL with a number above after.
func HasPrivateWAL(dir string, after uint64) (bool, error) {
	segments, err := wal.List(fsys.OS, filepath.Join(dir, "wal"))
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	return len(segments) > 0 && slices.Max(segments) > after, err
}

// RecordMissingWAL records a loss if a private WAL is in use, but the data directory has at most its flushed segments, as on
// a disk snapshot. Call it before the node creates one.
func RecordMissingWAL(ctx context.Context, c MissingWALCatalog, dir, name string) error {
	// A node that has a WAL must be able to start without the catalog. The position is then 0, and any segment counts.
	var flushed uint64
	if c.Known() {
		flushed, _ = c.WALPosition(ctx, name)
	}
	hasUnflushed, err := HasPrivateWAL(dir, flushed)
	if err != nil {
		return err
	}
	if hasUnflushed {
		return nil
	}
	use, err := c.BucketProperty(ctx, inUsePrefix+name)
	if err != nil {
		return err
	}
	if use == "" {
		return nil // The WAL is new, or its last process flushed everything.
	}
	if err := EndTimeline(ctx, c); err != nil { // The new WAL reuses the name and segment numbers.
		return err
	}
	return RecordLoss(ctx, c, Loss{WAL: name, Cause: "a node started without its WAL"})
}

// Losses returns the latest losses, oldest first.
func Losses(ctx context.Context, c Records) ([]Loss, error) {
	text, err := c.BucketProperty(ctx, lossesProperty)
	if err != nil {
		return nil, err
	}
	return parseLosses(text)
}

func parseLosses(text string) (all []Loss, err error) {
	if err := json.Unmarshal([]byte(cmp.Or(text, "[]")), &all); err != nil {
		return nil, fmt.Errorf("read the recorded losses: %w", err)
	}
	return all, nil
}

// lossWarnings describes the losses that were recorded shortly before a restore point.
func lossWarnings(losses string, at time.Time) (warnings []string) {
	all, _ := parseLosses(losses) // An unreadable list must not prevent a restore.
	for _, l := range all {
		if l.recentAt(at) {
			warnings = append(warnings, fmt.Sprintf("at %s, %s; its unflushed samples are missing from this restore point unless they had been recovered, and may be in an earlier one",
				l.Detected.Format(TimeLayout), l.Cause))
		}
	}
	return warnings
}
