package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"herringbone/internal/work"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file tells the administrator about recorded losses, and finds the restore points that still have the lost samples.

// lossPoll is how often a node reads the recorded losses.
const lossPoll = 10 * time.Second

// upload is the WAL of one data directory on one timeline. A directory with an embedded catalog has no ID.
type upload struct{ node, directory, timeline string }

// lastUploads returns, for each upload, the first restore point with its last report. If the directory is lost,
// that restore point has all that remains of its WAL. all is sorted with the newest last.
func lastUploads(all []Point) map[upload]*Point {
	last := map[upload]*Point{}
	for i, p := range all {
		for node := range p.Nodes {
			u := upload{node: node, directory: p.Directories[node], timeline: p.Timeline}
			// Later restore points repeat the last report of a node that is gone, without adding anything to its WAL.
			repeatsReport := last[u] != nil && last[u].Nodes[node].Equal(p.Nodes[node])
			if !repeatsReport {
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

// concerns reports whether a segment belongs to the lost WAL and had not been flushed.
func (l *Loss) concerns(s Segment) bool {
	isNodesPrivateWAL := s.Node == l.Node && !manifest.IsShardLog(s.Log)
	isLostWAL := s.Log == l.WAL || isNodesPrivateWAL
	return isLostWAL && s.Number > l.Flushed
}

// survivedBy reports whether a data directory is that of a replica that continued after the loss.
func (l *Loss) survivedBy(u upload) bool {
	_, continued := l.Tenures[u.node+"-"+u.directory]
	return continued
}

// uploads returns the restore points that may hold the lost WAL, newest first.
func (l *Loss) uploads(all []Point) (found []lostUpload) {
	for u, p := range lastUploads(all) {
		// A directory that is still in use was not lost, and the store has whatever it uploaded.
		reportedAfterLoss := !p.Nodes[u.node].Before(l.Detected)
		if l.survivedBy(u) || reportedAfterLoss {
			continue
		}
		i := slices.IndexFunc(p.WAL, func(s Segment) bool { return s.Node == u.node && l.concerns(s) })
		if i >= 0 {
			found = append(found, lostUpload{Point: p, wal: p.WAL[i].Log})
		}
	}
	slices.SortFunc(found, func(a, b lostUpload) int { return b.Time.Compare(a.Time) })
	return slices.Compact(found) // Replicas that were lost together have their last reports in the same restore point.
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
	Catalog  Records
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
	if err != nil {
		return err
	}
	if len(all) == 0 {
		return nil
	}
	newest := all[len(all)-1]
	r.Metrics.loss.Set(float64(newest.Detected.Unix()))

	listed := map[int64]bool{} // It replaces r.logged, which therefore cannot outgrow the catalog's list.
	for _, l := range all {
		id := l.Detected.UnixNano()
		listed[id] = true
		if !r.logged[id] && l.recentAt(time.Now()) {
			r.logLoss(ctx, l)
		}
	}
	r.logged = listed
	return nil
}

func (r *LossReporter) logLoss(ctx context.Context, l Loss) {
	from := "unknown"
	if !l.From.IsZero() {
		from = l.From.Format(TimeLayout)
	}
	r.Log.Error("unflushed samples may have been lost", "cause", l.Cause, "received_from", from, "received_until", l.Detected.Format(TimeLayout),
		"restore", r.advice(ctx, l), "note", "nothing is lost if the old nodes flushed at shutdown and never ran again")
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

// commands returns the commands that restore a loss. Those with the latest values come first, because recovery only fills gaps.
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
		if err != nil {
			continue // The restore point is damaged, but an older one may be intact.
		}
		if e.Notes[catalog.RestoredProperty] != restored {
			continue // A full restore has undone its writes, or it is from a restored copy.
		}
		commands = append(commands, u.command())
		if !manifest.IsShardLog(u.wal) {
			break // The newest upload of a private WAL has all of it. Only replicas have different parts of one WAL.
		}
	}
	return commands, nil
}

// command returns the shell command that restores the upload.
func (u lostUpload) command() string {
	quoted := "'" + strings.ReplaceAll(u.wal, "'", `'\''`) + "'"
	return fmt.Sprintf("herringbone restore --unflushed=%s --at=%s --config.file=FILE --data.dir=DIR", quoted, u.Time.Format(TimeLayout))
}
