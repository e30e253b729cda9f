package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"herringbone/storage/bucket"
	"herringbone/storage/series"
)

const (
	// TimeLayout formats the time of a restore point precisely enough to select that point again.
	TimeLayout = "2006-01-02T15:04:05.000Z07:00"
	// nameLayout is the layout of UTC times in object names.
	nameLayout = "20060102T150405.000Z"
)

// Point is the manifest of a restore point.
type Point struct {
	Format   int    `json:"format"`
	Store    string `json:"store"`
	Timeline string `json:"timeline"`
	// Time is when the catalog had been exported. Nothing that happened later is in the restore point.
	Time time.Time `json:"time"`
	// Nodes gives, for each node of a continuous backup, the time before which every acknowledged sample is included.
	Nodes   map[string]time.Time `json:"nodes,omitempty"`
	Catalog Object               `json:"catalog"`
	Files   int                  `json:"files"`
	Bytes   int64                `json:"bytes"` // Of files.
	Rows    int64                `json:"rows"`  // Of files.
	WAL     []Segment            `json:"wal,omitempty"`
	// Skipped explains, by object name, what could not be backed up because it was missing or corrupt.
	Skipped map[string]string `json:"left_out,omitempty"`
	// Directories has the ID of the data directory of each of Nodes, if they share a catalog.
	Directories map[string]string `json:"directories,omitempty"`
	// Started is when the writing process began its continuous backup. It is zero for an on-demand backup.
	Started time.Time `json:"started,omitzero"`
	// Unreported lists the WALs of shards that no node was uploading.
	Unreported []string `json:"unreported,omitempty"`
	// Missed is set in an on-demand backup of an outdated copy of the store; see missedPoint.
	Missed time.Time `json:"missed,omitzero"`

	// Damage is set by Points if the manifest cannot be read. Only Time and Timeline are valid then.
	Damage error `json:"-"`

	// shardsThrough is the time up to which the WAL of every shard is included. It is zero without a cluster.
	shardsThrough time.Time
	// positions are the WAL positions in Catalog. Only the writer knows them.
	positions map[string]uint64

	name    string
	version int64 // Of the catalog, in format 1.
}

// Legacy reports whether version 0.3.0 wrote the restore point.
func (p *Point) Legacy() bool { return p.Format == 1 }

// WALBytes returns the uncompressed size of the WAL ranges in the restore point.
func (p *Point) WALBytes() (n int64) {
	for _, s := range p.WAL {
		n += s.size()
	}
	return n
}

// pointName is the parsed name of a manifest.
type pointName struct {
	name     string
	time     time.Time
	sequence int64 // Orders restore points independently of clocks. It is 0 in format 1.
	timeline string
	onDemand bool
}

var pointPattern = regexp.MustCompile(`^` + points + `(\d{8}T\d{6}\.\d{3}Z)-(?:(\d{10})([a-z0-9]{26})(d?)|[a-z0-9]+)\.json$`)

func parsePointName(name string) (n pointName, ok bool) {
	m := pointPattern.FindStringSubmatch(name)
	if m == nil {
		return n, false
	}
	n = pointName{name: name, timeline: cmp.Or(m[3], noTimeline), onDemand: m[4] != ""}
	n.time, _ = time.Parse(nameLayout, m[1])       // An impossible date counts as very old.
	n.sequence, _ = strconv.ParseInt(m[2], 10, 64) // Format 1 has none.
	return n, true
}

func (p *Point) setName(sequence int64) {
	kind := ""
	if p.Started.IsZero() {
		kind = "d"
	}
	p.name = fmt.Sprintf("%s%s-%010d%s%s.json", points, p.Time.Format(nameLayout), sequence, p.Timeline, kind)
}

// stamp returns a unique part of an object name that sorts by time.
func stamp(t time.Time) string {
	return t.UTC().Format(nameLayout) + "-" + strings.ToLower(rand.Text()[:8])
}

// pointNames lists the manifests, newest last.
func pointNames(ctx context.Context, b bucket.Bucket) (all []pointName, err error) {
	err = b.List(ctx, points, func(i bucket.Info) error {
		if n, ok := parsePointName(i.Name); ok {
			all = append(all, n)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list restore points: %w", err)
	}
	return inOrder(all), nil
}

// inOrder sorts names that are in order of time by their sequence numbers. Format 1 names have none, and
// keep their place in time: version 0.3.0 may write after a later version, as it does after a rollback.
func inOrder(names []pointName) (all []pointName) {
	slices.SortStableFunc(names, func(a, b pointName) int { return cmp.Compare(a.sequence, b.sequence) })
	first := slices.IndexFunc(names, func(n pointName) bool { return n.sequence > 0 })
	if first < 0 {
		return names
	}
	legacy := names[:first]
	for _, n := range names[first:] {
		for len(legacy) > 0 && !legacy[0].time.After(n.time) {
			all, legacy = append(all, legacy[0]), legacy[1:]
		}
		all = append(all, n)
	}
	return append(all, legacy...)
}

// Points returns the restore points of a backup, newest last, including those whose manifest is corrupt.
func Points(ctx context.Context, b bucket.Bucket) (all []Point, err error) {
	if _, err := readMark(ctx, b); ignoreDamage(err) != nil {
		return nil, err
	}
	names, err := pointNames(ctx, b)
	if err != nil {
		return nil, err
	}
	for _, n := range names {
		p, err := readPoint(ctx, b, n)
		switch {
		case errors.Is(err, bucket.ErrNotFound): // It has just expired.
			continue
		case errors.Is(err, ErrDamaged):
			p = Point{Time: n.time, Timeline: n.timeline, Damage: err, name: n.name}
		case err != nil:
			return nil, err
		}
		all = append(all, p)
	}
	return all, nil
}

// ErrNoPoint means that the backup has no restore point, or none that is old enough.
var ErrNoPoint = series.Errorf(series.ErrInvalid, "the backup location contains no restore point")

// find returns the restore point of that time, or else the newest one that is not later. The zero time
// selects the newest of all.
func find(ctx context.Context, b bucket.Bucket, names []pointName, at time.Time) (Point, error) {
	if len(names) == 0 {
		return Point{}, ErrNoPoint
	}
	for _, n := range slices.Backward(names) { // After a clock was set back, a newer restore point has an earlier time.
		if !at.IsZero() && n.time.Equal(at) {
			return readPoint(ctx, b, n)
		}
	}
	for _, n := range slices.Backward(names) {
		if at.IsZero() || !n.time.After(at) {
			return readPoint(ctx, b, n)
		}
	}
	return Point{}, series.Errorf(ErrNoPoint, "there is no restore point at or before %s: the oldest is %s", at.UTC().Format(TimeLayout), names[0].time.Format(TimeLayout))
}

// Manifests and the owner's mark are JSON objects whose last field is the checksum of all preceding bytes.
const (
	checksumField = `,"checksum":"`
	sealedEnd     = "\"}\n"
	trailerSize   = len(checksumField) + 2*sha256.Size + len(sealedEnd)
)

func trailer(body []byte) []byte { return []byte(checksumField + checksum(body) + sealedEnd) }

func writeSealed(ctx context.Context, b bucket.Bucket, name string, value any) error {
	body, err := json.Marshal(value)
	if err != nil {
		return err
	}
	body = body[:len(body)-1] // The closing brace.
	_, err = writeObject(ctx, b, name, append(body, trailer(body)...))
	return err
}

func readSealed(ctx context.Context, b bucket.Bucket, name string, value any) error {
	content, err := readObject(ctx, b, unchecked(name))
	if err != nil {
		return err
	}
	end := max(0, len(content)-trailerSize)
	if !bytes.Equal(content[end:], trailer(content[:end])) {
		return corruptError(name, wrongChecksum)
	}
	var header struct{ Format int }
	if json.Unmarshal(content, &header) == nil && header.Format > format {
		return formatError(name, header.Format)
	}
	if json.Unmarshal(content, value) != nil {
		return corruptError(name, "it cannot be parsed")
	}
	return nil
}

func readPoint(ctx context.Context, b bucket.Bucket, n pointName) (Point, error) {
	if n.sequence == 0 {
		return readLegacyPoint(ctx, b, n)
	}
	p := Point{name: n.name}
	err := readSealed(ctx, b, n.name, &p)
	return p, err
}
