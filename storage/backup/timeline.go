package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"

	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// The nodes of a store coordinate their backup through bucket properties in the catalog, so one catalog export is
// a consistent view of the files, the WAL positions and the uploaded WAL ranges.
const (
	propertyPrefix   = catalog.BackupProperties
	timelineProperty = propertyPrefix + "timeline" // The ID of the current timeline.
	newestProperty   = propertyPrefix + "newest"   // The coverage of the newest complete restore point.
	reportPrefix     = propertyPrefix + "wal/"     // Followed by a node name: that node's report.
	// directoryPrefix is followed by the ID of a data directory: the node name under which it last reported.
	directoryPrefix = propertyPrefix + "directory/"
	writtenProperty = propertyPrefix + "written" // The names of the latest manifests of continuous backup, one per line.
)

// noTimeline is the timeline of a store that has none because it still runs version 0.3.0.
var noTimeline = strings.Repeat("0", ulid.EncodedSize)

// Timeline returns the ID of the catalog's current timeline, and starts one if there is none.
// IDs sort by the time at which their timelines started.
func Timeline(ctx context.Context, c Records) (string, error) {
	if id, err := c.BucketProperty(ctx, timelineProperty); id != "" || err != nil {
		return id, err
	}
	return c.UpdateBucketProperty(ctx, timelineProperty, func(id string) string {
		if id == "" {
			return strings.ToLower(ulid.Make().String())
		}
		return id
	})
}

// EndTimeline makes the next backup start a new timeline, which uses nothing of the WAL uploaded so
// far. Call it whenever WAL names or positions may change their meaning: on restore, migration and
// rebuild. It is idempotent.
func EndTimeline(ctx context.Context, c Timelines) error {
	return c.DeleteBucketProperties(ctx, propertyPrefix)
}

// report is what one node has uploaded of its WAL.
type report struct {
	Format   int    `json:"format"`
	Timeline string `json:"timeline"`
	// Directory is the ID of the node's data directory, and Log the name of its WAL in the catalog.
	Directory string `json:"directory"`
	Log       string `json:"log"`
	// Through: everything that the node acknowledged before this time is in Segments or in files.
	Through time.Time `json:"through"`
	// Expires is when the node counts as gone unless it has reported again.
	Expires  time.Time `json:"expires"`
	Segments []Segment `json:"segments,omitempty"`
	// Flushed are completely uploaded segments whose files are not in a restore point yet.
	Flushed []Segment `json:"flushed,omitempty"`
}

func (e *export) report(node string) (r report, err error) {
	if err := json.Unmarshal([]byte(e.Notes[reportPrefix+node]), &r); err != nil {
		return r, fmt.Errorf("read the WAL report of node %s: %w", node, err)
	}
	if r.Format > format {
		return r, formatError("the WAL report of node "+node, r.Format)
	}
	return r, nil
}

// coverage says how current a restore point is.
type coverage struct {
	Time  time.Time            `json:"time"`
	Nodes map[string]time.Time `json:"nodes"` // See Point.Nodes.
	// Shards is the time up to which the WAL of every shard is included. It is zero without a cluster.
	Shards time.Time `json:"shards,omitzero"`
	// Positions has the last segment of each WAL that is in the files of the restore point. Version 0.4.0 omits it.
	Positions map[string]uint64 `json:"positions"`
}

func writeProperty(ctx context.Context, c Records, name string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	_, err = c.UpdateBucketProperty(ctx, name, func(string) string { return string(text) })
	return err
}

// addReports adds the reported WAL segments whose samples are not in the files of the export.
//
// The private WAL of a node that is gone is dropped. The running store does not have those samples
// either, and replaying them indefinitely would undo later deletes and overwrites.
func (p *Point) addReports(e *export, shards []int, replicated bool) error {
	p.Nodes, p.Directories = map[string]time.Time{}, map[string]string{}
	reported, through := map[string]bool{}, map[string]time.Time{} // By WAL name.
	for _, property := range slices.Sorted(maps.Keys(e.Notes)) {
		node, ok := strings.CutPrefix(property, reportPrefix)
		if !ok {
			continue
		}
		r, err := e.report(node)
		if err != nil {
			return err
		}
		if r.Timeline != p.Timeline {
			continue
		}
		if r.Through.After(through[r.Log]) {
			through[r.Log] = r.Through
		}
		gone := p.Time.After(r.Expires)
		if !gone {
			p.Nodes[node], reported[r.Log] = r.Through, true
			if r.Directory != "" {
				p.Directories[node] = r.Directory
			}
		}
		for _, s := range r.Segments {
			if s.Number > e.Logs[s.Log] && (!gone || manifest.IsShardLog(s.Log)) {
				p.WAL = append(p.WAL, s)
			}
		}
	}
	if !replicated && len(shards) <= 1 {
		return nil
	}
	began, err := timelineStart(p.Timeline)
	if err != nil {
		return err
	}
	p.shardsThrough = p.Time
	for _, shard := range shards {
		log := manifest.ShardLog(shard)
		if !reported[log] {
			p.Unreported = append(p.Unreported, log)
		}
		if t := cmp.Or(through[log], began); t.Before(p.shardsThrough) {
			p.shardsThrough = t
		}
	}
	return nil
}

func timelineStart(timeline string) (time.Time, error) {
	id, err := ulid.Parse(timeline)
	if err != nil {
		return time.Time{}, fmt.Errorf("read the backup timeline from the catalog: %w", err)
	}
	return ulid.Time(id.Time()), nil
}

// unreportedWarning explains Point.Unreported.
func (p *Point) unreportedWarning() string {
	return "the restore point may be missing unflushed samples, because no node was uploading the WAL of some shards (" +
		strings.Join(p.Unreported, ", ") + "). Every node needs the same backup block"
}

// Forget leaves the private WAL of a node that is permanently lost out of all later restore points,
// unless the node reports again. Call it before the store accepts deletes without that node.
func Forget(ctx context.Context, c Records, node string) error {
	return expireReport(ctx, c, node, func(report) bool { return true })
}

// TakeName ends the reports that become obsolete when a data directory runs under a node name: the report
// of another directory under that name, and the directory's own report under its previous name. Neither
// WAL will be flushed under the reported name, so replaying it would undo later deletes and overwrites.
// Every node that shares a catalog must call it before it serves, even if it has no backup configured.
func TakeName(ctx context.Context, c Records, node, directory string) error {
	previous, err := c.BucketProperty(ctx, directoryPrefix+directory)
	if err == nil && previous != "" && previous != node {
		err = expireReport(ctx, c, previous, func(r report) bool { return r.Directory == directory })
	}
	if err != nil {
		return err
	}
	return expireReport(ctx, c, node, func(r report) bool { return r.Directory != directory })
}

func expireReport(ctx context.Context, c Records, node string, obsolete func(report) bool) error {
	var invalid error
	_, err := c.UpdateBucketProperty(ctx, reportPrefix+node, func(text string) string {
		if text == "" {
			return text
		}
		var r report
		if invalid = json.Unmarshal([]byte(text), &r); invalid != nil || !obsolete(r) {
			return text
		}
		r.Expires = time.Time{}
		var expired []byte
		if expired, invalid = json.Marshal(r); invalid != nil {
			return text
		}
		return string(expired)
	})
	if invalid != nil {
		return fmt.Errorf("update the WAL report of node %s: %w", node, invalid)
	}
	return err
}

// ErrSuperseded means that another copy of the store has taken over the backup location.
var ErrSuperseded = series.Errorf(series.ErrInvalid, "another timeline uses the backup location")

// continuousOnly omits on-demand restore points, which say nothing about who is using the location.
func continuousOnly(all []pointName) []pointName {
	return slices.DeleteFunc(slices.Clone(all), func(n pointName) bool { return n.onDemand })
}

// recordedPoints is the number of names in writtenProperty. Some may belong to manifests that failed to upload.
const recordedPoints = 32

// recordPoint records the name of a manifest before it is written, so that checkFork recognizes it.
func recordPoint(ctx context.Context, c Records, name string) error {
	_, err := c.UpdateBucketProperty(ctx, writtenProperty, func(text string) string {
		names := append(strings.Fields(text), name)
		return strings.Join(names[max(0, len(names)-recordedPoints):], "\n")
	})
	return err
}

// wrote reports whether a manifest is among the latest that the exported catalog wrote on its current timeline.
func (e *export) wrote(name string) bool {
	return slices.Contains(strings.Fields(e.Notes[writtenProperty]), name)
}

var errForked = errors.New("the timeline has a restore point that this catalog did not write")

// checkFork returns errForked if another copy of the catalog, such as the original of a disk snapshot, has
// continued the timeline of p. Both copies may notice, and the one that started first keeps the timeline.
func checkFork(ctx context.Context, b bucket.Bucket, all []pointName, p *Point, e *export) error {
	written, known := strings.Fields(e.Notes[writtenProperty]), int64(0)
	for _, n := range slices.Backward(all) {
		switch {
		case n.timeline != p.Timeline || n.sequence < known:
		case slices.Contains(written, n.name):
			known = n.sequence
		default:
			other, err := readPoint(ctx, b, n)
			if ignoreDamage(err) != nil {
				return err
			}
			if !other.Started.After(p.Started) {
				return errForked
			}
		}
	}
	return nil
}

// checkTimeline decides between two running copies of one store, such as production and a restore
// drill with the same configuration. A new timeline takes over, unless the previous one has been
// writing without a pause: then the previous one keeps the location, and the new one gives way.
func checkTimeline(all []pointName, timeline string, now time.Time, pause time.Duration) error {
	for i, own := range slices.Backward(all) {
		if own.timeline != timeline {
			continue
		}
		for _, other := range all[i+1:] {
			if other.timeline != noTimeline && (other.timeline < timeline || now.Sub(own.time) > pause) {
				return supersededError(other)
			}
		}
		return nil
	}
	// A timeline without restore points is either new, or was replaced so long ago that they have expired.
	for _, other := range slices.Backward(all) {
		if other.timeline == noTimeline {
			continue
		}
		// An ID from the future comes from a wrong clock. Not even a new timeline would sort after it.
		if id, err := ulid.Parse(other.timeline); err == nil && id.Time() <= ulid.Now() && other.timeline > timeline {
			return supersededError(other)
		}
		break
	}
	return nil
}

func supersededError(other pointName) error {
	return series.Errorf(ErrSuperseded, "another copy of this store wrote a restore point to the same backup location at %s. "+
		"Give one of the two a different location. To take over this location, stop the other copy, stop this node and run \"herringbone catalog claim\"",
		other.time.Format(TimeLayout))
}

// outdatedCopy returns the last restore point of the latest timeline if the newest is an on-demand backup of an
// earlier timeline. It looks back only as far as the last continuous restore point, whose store owned the location.
func outdatedCopy(all []pointName) (current pointName, ok bool) {
	for _, n := range slices.Backward(all) {
		if n.timeline > current.timeline {
			current = n
		}
		if !n.onDemand {
			break
		}
	}
	return current, len(all) > 0 && current.timeline > all[len(all)-1].timeline
}

// missedPoint returns the time of the timeline's last continuous restore point if the exported catalog did not
// write it, which makes the catalog an outdated copy. Otherwise it returns the zero time.
func missedPoint(all []pointName, timeline string, e *export) time.Time {
	written := strings.Fields(e.Notes[writtenProperty])
	var oldest pointName // The catalog has no record of restore points before this one.
	if len(written) > 0 {
		oldest, _ = parsePointName(written[0])
	}
	for _, n := range slices.Backward(continuousOnly(all)) {
		if n.timeline != timeline || timeline == noTimeline {
			continue
		}
		if n.sequence < oldest.sequence || slices.Contains(written, n.name) {
			break
		}
		return n.time
	}
	return time.Time{}
}

// justForked returns the last restore point but one if the newest is the only one of its timeline. Until
// the previous timeline writes again, a restore drill cannot be told from a real restore.
func justForked(all []pointName) (previous pointName, ok bool) {
	n := len(all) - 1
	if n < 1 || all[n].timeline == noTimeline || all[n-1].timeline == noTimeline {
		return previous, false
	}
	return all[n-1], !slices.ContainsFunc(all[:n], func(p pointName) bool { return p.timeline == all[n].timeline })
}
