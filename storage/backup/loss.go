package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"herringbone/internal/fsys"
	"herringbone/internal/work"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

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
	lossesProperty = "losses"
	// inUsePrefix is followed by the name of a private WAL: see SetWALInUse. A restore deletes it with the losses.
	inUsePrefix = lossesProperty + "/in-use/"
	maxLosses   = 32
	// lossNotice is how long a loss is logged by every node that starts. The supplied alert lasts as long.
	lossNotice = 24 * time.Hour
	lossPoll   = 10 * time.Second
)

// repeats reports whether l is another report of the recorded loss o.
func (l *Loss) repeats(o Loss) bool {
	switch {
	case l.WAL != o.WAL || l.Node != o.Node:
		return false
	case len(o.Tenures) > 0: // While all replicas that continued are there, others may join, but nothing more can be lost.
		for id, tenure := range o.Tenures {
			if now, present := l.Tenures[id]; !present || now != tenure {
				return false
			}
		}
		return true
	}
	return len(l.Tenures) == 0 && l.Use == o.Use && l.Flushed == o.Flushed && l.Detected.Sub(o.Detected) < lossNotice
}

// RecordLoss adds a loss to the catalog, unless it is already recorded.
func RecordLoss(ctx context.Context, c *catalog.Catalog, l Loss) error {
	flushes, err := c.Flushes(ctx, l.WAL)
	if err != nil {
		return err
	}
	if l.Flushed, err = c.WALPosition(ctx, l.WAL); err != nil {
		return err
	}
	if l.Use, err = c.BucketProperty(ctx, inUsePrefix+l.WAL); err != nil {
		return err
	}
	l.From, l.Detected = flushes.Until(), time.Now().UTC()
	var invalid error
	_, err = c.UpdateBucketProperty(ctx, lossesProperty, func(text string) string {
		all, _ := parseLosses(text) // An unreadable list must not hide a new loss.
		if slices.ContainsFunc(all, l.repeats) {
			return text
		}
		var encoded []byte
		encoded, invalid = json.Marshal(append(all[max(0, len(all)+1-maxLosses):], l))
		return cmp.Or(string(encoded), text)
	})
	return errors.Join(err, invalid)
}

// SetWALInUse records whether a private WAL may have unflushed samples. use identifies the process that writes to it,
// and is "" once its final flush has succeeded.
func SetWALInUse(ctx context.Context, c *catalog.Catalog, name, use string) error {
	if old, err := c.BucketProperty(ctx, inUsePrefix+name); old == use || err != nil {
		return err
	}
	_, err := c.UpdateBucketProperty(ctx, inUsePrefix+name, func(string) string { return use })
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
func RecordMissingWAL(ctx context.Context, c *catalog.Catalog, dir, name string) error {
	var flushed uint64
	if c.Known() {
		flushed, _ = c.WALPosition(ctx, name) // A node that has a WAL starts without the catalog.
	}
	if found, err := HasPrivateWAL(dir, flushed); found || err != nil {
		return err
	}
	if use, err := c.BucketProperty(ctx, inUsePrefix+name); use == "" || err != nil {
		return err
	}
	if err := EndTimeline(ctx, c); err != nil { // The new WAL reuses the name and segment numbers.
		return err
	}
	return RecordLoss(ctx, c, Loss{WAL: name, Cause: "a node started without its WAL"})
}

// Losses returns the latest losses, oldest first.
func Losses(ctx context.Context, c *catalog.Catalog) ([]Loss, error) {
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
		if at.Sub(l.Detected) <= lossNotice {
			warnings = append(warnings, fmt.Sprintf("at %s, %s; its unflushed samples are missing from this restore point unless they had been recovered, and may be in an earlier one",
				l.Detected.Format(TimeLayout), l.Cause))
		}
	}
	return warnings
}

// upload is the WAL of one data directory on one timeline. A directory with an embedded catalog has no ID.
type upload struct{ node, directory, timeline string }

// lastUploads returns, for each upload, the first restore point with its last report. If the directory is lost,
// that restore point has all that remains of its WAL. all is sorted with the newest last.
func lastUploads(all []Point) map[upload]*Point {
	last := map[upload]*Point{}
	for i, p := range all {
		for node := range p.Nodes {
			if u := (upload{node, p.Directories[node], p.Timeline}); last[u] == nil || !last[u].Nodes[node].Equal(p.Nodes[node]) {
				last[u] = &all[i]
			}
		}
	}
	return last
}

// lostUpload is a restore point with unflushed segments of a lost WAL.
type lostUpload struct {
	*Point
	wal string
}

// uploads returns the restore points that may hold the lost WAL, newest first.
func (l *Loss) uploads(all []Point) (found []lostUpload) {
	for u, p := range lastUploads(all) {
		lost := slices.IndexFunc(p.WAL, func(s Segment) bool {
			return s.Node == u.node && (s.Log == l.WAL || s.Node == l.Node && !manifest.IsShardLog(s.Log)) && s.Number > l.Flushed
		})
		if _, present := l.Tenures[u.node+"-"+u.directory]; !present && lost >= 0 && p.Nodes[u.node].Before(l.Detected) {
			found = append(found, lostUpload{p, p.WAL[lost].Log})
		}
	}
	slices.SortFunc(found, func(a, b lostUpload) int { return b.Time.Compare(a.Time) })
	return slices.Compact(found)
}

// DownloadWAL writes the segments of one WAL to an empty directory. No delete up to the returned catalog version applies to them.
func (s *Snapshot) DownloadWAL(ctx context.Context, name, dir string) (version int64, err error) {
	segments := slices.DeleteFunc(slices.Clone(s.WAL), func(s Segment) bool { return s.Log != name })
	if len(segments) == 0 {
		return 0, series.Errorf(series.ErrInvalid, "restore point %s has no WAL named %q: use the command from the server log", s.Time.Format(TimeLayout), name)
	}
	scratch, err := os.MkdirTemp(dir, "download")
	if err != nil {
		return 0, err
	}
	a := assembler{from: s.from, dir: dir, scratch: scratch, damage: &s.damage}
	return s.export.Version, errors.Join(a.assemble(ctx, segments), s.checkDamage(), os.RemoveAll(scratch))
}

// LossReporter shows the recorded losses in the metrics and the server log of a node.
type LossReporter struct {
	Catalog  *catalog.Catalog
	Location *Location // Its To is "" without continuous backup.
	Metrics  *Metrics
	Log      *slog.Logger

	logged map[int64]bool // By Loss.Detected.
}

// Run calls Report periodically until ctx ends.
func (r *LossReporter) Run(ctx context.Context) {
	for {
		_ = r.Report(ctx) // An unavailable catalog is reported elsewhere.
		if work.Sleep(ctx, lossPoll) != nil {
			return
		}
	}
}

// Report updates the metric, and logs each recent loss once.
func (r *LossReporter) Report(ctx context.Context) error {
	all, err := Losses(ctx, r.Catalog)
	if err != nil || len(all) == 0 {
		return err
	}
	r.Metrics.loss.Set(float64(all[len(all)-1].Detected.Unix()))
	before := r.logged
	r.logged = map[int64]bool{}
	for _, l := range all {
		id := l.Detected.UnixNano()
		if r.logged[id] = true; before[id] || time.Since(l.Detected) > lossNotice {
			continue
		}
		from := "unknown"
		if !l.From.IsZero() {
			from = l.From.Format(TimeLayout)
		}
		r.Log.Error("unflushed samples may have been lost", "cause", l.Cause, "received_from", from, "received_until", l.Detected.Format(TimeLayout),
			"restore", r.advice(ctx, l), "note", "nothing is lost if the old nodes flushed at shutdown and never ran again")
	}
	return nil
}

// advice returns the commands that restore a loss, or why there are none.
func (r *LossReporter) advice(ctx context.Context, l Loss) string {
	if r.Location.To == "" {
		return "not possible: this node has no continuous backup"
	}
	commands, err := r.commands(ctx, l)
	if err != nil {
		return fmt.Sprintf("the backup could not be searched (%v); restart a node when it is available, to log the command", err)
	}
	return cmp.Or(strings.Join(commands, "; "), "no restore point is known to have the missing WAL")
}

// commands puts the latest values first, because recovery only fills gaps.
func (r *LossReporter) commands(ctx context.Context, l Loss) (commands []string, err error) {
	restored, err := r.Catalog.BucketProperty(ctx, catalog.RestoredProperty)
	if err != nil {
		return nil, err
	}
	b, closeBucket, err := r.Location.Read()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, closeBucket()) }()
	all, err := Points(ctx, b)
	if err != nil {
		return nil, err
	}
	for _, u := range l.uploads(all) {
		e, err := readExport(ctx, b, u.Catalog)
		if ignoreDamage(err) != nil {
			return nil, err
		}
		if err != nil || e.Notes[catalog.RestoredProperty] != restored { // A full restore has undone its writes, or it is from a restored copy.
			continue
		}
		commands = append(commands, fmt.Sprintf("herringbone restore --unflushed='%s' --at=%s --config.file=FILE --data.dir=DIR",
			strings.ReplaceAll(u.wal, "'", `'\''`), u.Time.Format(TimeLayout)))
		if !manifest.IsShardLog(u.wal) { // Only replicas have different parts of one WAL.
			break
		}
	}
	return commands, nil
}
