package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// Loss records that the store has continued without the unflushed part of a WAL.
type Loss struct {
	Cause string `json:"cause"`
	WAL   string `json:"wal"` // Its name in the catalog.
	// Tenures has the replicas that continue, by ID, each with the number of times that its slot has changed hands.
	// It identifies the loss of a shard, which every flush reports until the replicas are in sync.
	Tenures map[string]int64 `json:"tenures,omitempty"`

	// RecordLoss sets the remaining fields. The loss concerns the segments after Flushed, which were written
	// between From and Detected. From is zero if it is unknown.
	Flushed  uint64    `json:"flushed"`
	From     time.Time `json:"from,omitzero"`
	Detected time.Time `json:"detected"`
}

const (
	lossesProperty = "losses"
	maxLosses      = 32
	// lossNotice is how long a loss is logged by every node that starts. The supplied alert lasts as long.
	lossNotice = 24 * time.Hour
	lossPoll   = 10 * time.Second
)

// RecordLoss adds a loss to the catalog, unless it is a loss of a shard that is already recorded.
func RecordLoss(ctx context.Context, c *catalog.Catalog, l Loss) error {
	flushes, err := c.Flushes(ctx, l.WAL)
	if err != nil {
		return err
	}
	if l.Flushed, err = c.WALPosition(ctx, l.WAL); err != nil {
		return err
	}
	l.From, l.Detected = flushes.Until(), time.Now().UTC()
	var invalid error
	_, err = c.UpdateBucketProperty(ctx, lossesProperty, func(text string) string {
		all, _ := parseLosses(text) // An unreadable list must not hide a new loss.
		if len(l.Tenures) > 0 && slices.ContainsFunc(all, func(o Loss) bool { return o.WAL == l.WAL && maps.Equal(o.Tenures, l.Tenures) }) {
			return text
		}
		var encoded []byte
		encoded, invalid = json.Marshal(append(all[max(0, len(all)+1-maxLosses):], l))
		return cmp.Or(string(encoded), text)
	})
	return errors.Join(err, invalid)
}

// RecordLostDirectory records a loss if an embedded catalog was recovered into a data directory that has no WAL.
func RecordLostDirectory(ctx context.Context, c *catalog.Catalog, dir, walName string) error {
	if found, err := exists(filepath.Join(dir, "wal")); found || err != nil {
		return err
	}
	if err := EndTimeline(ctx, c); err != nil { // See upload.
		return err
	}
	return RecordLoss(ctx, c, Loss{WAL: walName, Cause: "the catalog was recovered into a new data directory"})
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

// upload is the WAL of one data directory in a backup. A directory with an embedded catalog has no ID, so its timeline
// identifies it.
type upload struct{ node, directory string }

// lastUploads returns, for each data directory, the first restore point with its last report. If the directory is lost,
// that restore point has all that remains of its WAL. all is sorted with the newest last.
func lastUploads(all []Point) map[upload]*Point {
	last := map[upload]*Point{}
	for i, p := range all {
		for node := range p.Nodes {
			if u := (upload{node, cmp.Or(p.Directories[node], p.Timeline)}); last[u] == nil || !last[u].Nodes[node].Equal(p.Nodes[node]) {
				last[u] = &all[i]
			}
		}
	}
	return last
}

// restorePoints returns the times of the restore points that hold the lost WAL, oldest first.
func (l *Loss) restorePoints(all []Point) (times []time.Time) {
	for u, p := range lastUploads(all) {
		lost := func(s Segment) bool { return s.Node == u.node && s.Log == l.WAL && s.Number > l.Flushed }
		if _, present := l.Tenures[u.node+"-"+u.directory]; !present && slices.ContainsFunc(p.WAL, lost) && p.Nodes[u.node].Before(l.Detected) {
			times = append(times, p.Time)
		}
	}
	slices.SortFunc(times, time.Time.Compare)
	if !catalog.IsShardLog(l.WAL) { // Earlier ones are from other timelines.
		return times[max(0, len(times)-1):]
	}
	return slices.CompactFunc(times, time.Time.Equal)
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
		select {
		case <-ctx.Done():
			return
		case <-time.After(lossPoll):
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
			"restore", r.advice(ctx, l))
	}
	return nil
}

// advice returns the commands that restore a loss, or why there are none.
func (r *LossReporter) advice(ctx context.Context, l Loss) string {
	if r.Location.To == "" {
		return "not possible: this node has no continuous backup"
	}
	var all []Point
	b, closeBucket, err := r.Location.Read()
	if err == nil {
		all, err = Points(ctx, b)
		err = errors.Join(err, closeBucket())
	}
	if err != nil {
		return fmt.Sprintf("the backup is unreadable (%v); restart a node when it is available, to log the command", err)
	}
	var commands []string
	for _, at := range slices.Backward(l.restorePoints(all)) { // Recovery only fills gaps, so the latest values go first.
		commands = append(commands, fmt.Sprintf("herringbone restore --unflushed='%s' --at=%s --config.file=FILE --data.dir=DIR",
			strings.ReplaceAll(l.WAL, "'", `'\''`), at.Format(TimeLayout)))
	}
	return cmp.Or(strings.Join(commands, "; "), "no restore point is known to have the missing WAL")
}
