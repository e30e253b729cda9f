package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"

	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// The nodes of a store coordinate their backup through notes in the catalog, so one catalog export is
// a consistent view of the files, the WAL positions and the uploaded WAL ranges.
const (
	notePrefix   = "backup/"
	timelineNote = notePrefix + "timeline" // The ID of the current timeline.
	newestNote   = notePrefix + "newest"   // The coverage of the newest complete restore point.
	reportPrefix = notePrefix + "wal/"     // Followed by a node name: that node's report.
)

// noTimeline is the timeline of a store that has none because it still runs version 0.3.0.
var noTimeline = strings.Repeat("0", ulid.EncodedSize)

// Timeline returns the ID of the catalog's current timeline, and starts one if there is none.
// IDs sort by the time at which their timelines started.
func Timeline(ctx context.Context, c *catalog.Catalog) (string, error) {
	if id, err := c.BucketNote(ctx, timelineNote); id != "" || err != nil {
		return id, err
	}
	return c.NoteBucket(ctx, timelineNote, func(id string) string {
		if id == "" {
			return strings.ToLower(ulid.Make().String())
		}
		return id
	})
}

// EndTimeline makes the next backup start a new timeline, which uses nothing of the WAL uploaded so
// far. Call it whenever WAL names or positions may change their meaning: on restore, migration and
// rebuild. It is idempotent.
func EndTimeline(ctx context.Context, c *catalog.Catalog) error {
	return c.DeleteBucketNotes(ctx, notePrefix)
}

// report is what one node has uploaded of its WAL.
type report struct {
	Format   int    `json:"format"`
	Timeline string `json:"timeline"`
	// Through: everything that the node acknowledged before this time is in Segments or in files.
	Through time.Time `json:"through"`
	// Expires is when the node counts as gone unless it has reported again.
	Expires  time.Time `json:"expires"`
	Segments []Segment `json:"segments,omitempty"`
}

// coverage says how current a restore point is.
type coverage struct {
	Time  time.Time            `json:"time"`
	Nodes map[string]time.Time `json:"nodes"` // See Point.Nodes.
}

func writeNote(ctx context.Context, c *catalog.Catalog, name string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	_, err = c.NoteBucket(ctx, name, func(string) string { return string(text) })
	return err
}

// addReports adds the reported WAL segments whose samples are not in the files of the export.
//
// The private WAL of a node that is gone is dropped. The running store does not have those samples
// either, and replaying them indefinitely would undo later deletes and overwrites.
func (p *Point) addReports(e *export) error {
	p.Nodes = map[string]time.Time{}
	for _, note := range slices.Sorted(maps.Keys(e.Notes)) {
		node, ok := strings.CutPrefix(note, reportPrefix)
		if !ok {
			continue
		}
		var r report
		if err := json.Unmarshal([]byte(e.Notes[note]), &r); err != nil {
			return fmt.Errorf("read the WAL report of node %s: %w", node, err)
		}
		if r.Format > format {
			return formatError("the WAL report of node "+node, r.Format)
		}
		if r.Timeline != p.Timeline {
			continue
		}
		gone := p.Time.After(r.Expires)
		if !gone {
			p.Nodes[node] = r.Through
		}
		for _, s := range r.Segments {
			if s.Number > e.Logs[s.Log] && (!gone || catalog.IsShardLog(s.Log)) {
				p.WAL = append(p.WAL, s)
			}
		}
	}
	return nil
}

// Forget leaves the private WAL of a node that is permanently lost out of all later restore points,
// unless the node reports again. Call it before the store accepts deletes without that node.
func Forget(ctx context.Context, c *catalog.Catalog, node string) error {
	var invalid error
	_, err := c.NoteBucket(ctx, reportPrefix+node, func(text string) string {
		if text == "" {
			return text
		}
		var r report
		if invalid = json.Unmarshal([]byte(text), &r); invalid != nil {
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

// justForked returns the last restore point but one if the newest is the only one of its timeline. Until
// the previous timeline writes again, a restore drill cannot be told from a real restore.
func justForked(all []pointName) (previous pointName, ok bool) {
	n := len(all) - 1
	if n < 1 || all[n].timeline == noTimeline || all[n-1].timeline == noTimeline {
		return previous, false
	}
	return all[n-1], !slices.ContainsFunc(all[:n], func(p pointName) bool { return p.timeline == all[n].timeline })
}
