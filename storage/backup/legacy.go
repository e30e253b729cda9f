package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"herringbone/internal/human"
	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// A restore point of version 0.3.0 (format 1) names a catalog, but neither its store nor its WAL. The WAL
// is inferred from a listing, which is wrong if the store was restored or migrated and kept its location.

func readLegacyPoint(ctx context.Context, b bucket.Bucket, n pointName) (Point, error) {
	content, err := readObject(ctx, b, unchecked(n.name))
	if err != nil {
		return Point{}, err
	}
	var old struct {
		Catalog string            `json:"catalog"`
		Version int64             `json:"version"`
		Files   int               `json:"files"`
		Bytes   int64             `json:"bytes"`
		Rows    int64             `json:"rows"`
		Left    map[string]string `json:"left_out"`
	}
	if json.Unmarshal(content, &old) != nil || bucket.CheckName(old.Catalog) != nil {
		return Point{}, corruptError(n.name, "it cannot be parsed")
	}
	return Point{
		Format: 1, Timeline: noTimeline, Time: n.time, Catalog: unchecked(old.Catalog), Files: old.Files, Bytes: old.Bytes, Rows: old.Rows,
		Skipped: old.Left, name: n.name, version: old.Version,
	}, nil
}

// listedRange is a WAL range as its name describes it.
type listedRange struct {
	Range
	log, node string // Escaped. In format 2, log is the timeline.
	number    uint64
	time      time.Time
	legacy    bool
}

var rangePattern = regexp.MustCompile(`^` + logs + `([^/]+)/([^/]+)/(\d{20})/(\d{20})-(\d{20})-(\d{8}T\d{6}\.\d{3}Z)(-[a-z0-9]+)?\.zst$`)

// listRanges lists the WAL ranges of both formats, sorted by name.
func listRanges(ctx context.Context, b bucket.Bucket) (all []listedRange, err error) {
	err = b.List(ctx, logs, func(i bucket.Info) error {
		m := rangePattern.FindStringSubmatch(i.Name)
		if m == nil {
			return nil
		}
		r := listedRange{Range: Range{Object: unchecked(i.Name)}, log: m[1], node: m[2], legacy: m[7] == ""}
		var errs [4]error
		r.number, errs[0] = strconv.ParseUint(m[3], 10, 64)
		r.From, errs[1] = strconv.ParseInt(m[4], 10, 64)
		r.To, errs[2] = strconv.ParseInt(m[5], 10, 64)
		r.time, errs[3] = time.Parse(nameLayout, m[6])
		if errors.Join(errs[:]...) == nil {
			all = append(all, r)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list WAL ranges: %w", err)
	}
	return all, nil
}

// legacyRanges returns the ranges that were uploaded by the time of a restore point and had not been flushed.
func legacyRanges(all []listedRange, at time.Time, positions map[string]uint64) []listedRange {
	flushed := map[string]uint64{}
	for log, segment := range positions {
		flushed[escaped(log)] = segment
	}
	return slices.DeleteFunc(slices.Clone(all), func(r listedRange) bool { return !r.legacy || r.time.After(at) || r.number <= flushed[r.log] })
}

func legacySegments(ranges []listedRange) (all []Segment) {
	for _, r := range ranges {
		if n := len(all) - 1; n < 0 || all[n].Log != r.log || all[n].Node != r.node || all[n].Number != r.number {
			all = append(all, Segment{Log: r.log, Node: r.node, Number: r.number})
		}
		s := &all[len(all)-1]
		s.Ranges = append(s.Ranges, r.Range)
	}
	return all
}

// Values of Selection.AmbiguousWAL.
const (
	SkipAmbiguous   = "skip"
	ReplayAmbiguous = "replay"
)

// ErrAmbiguous means that a restore point of version 0.3.0 can be read in more than one way.
var ErrAmbiguous = series.Errorf(series.ErrInvalid, "ambiguous restore point")

// emptySegment is the size of a WAL segment that has only its header.
const emptySegment = 32

// resolveLegacy infers the WAL of a format 1 restore point. It returns an error rather than guess.
func (s *Snapshot) resolveLegacy(ctx context.Context, sel Selection) error {
	forked, err := s.lastFork(ctx, sel)
	if err != nil {
		return err
	}
	all, err := listRanges(ctx, s.from)
	if err != nil {
		return err
	}
	if replaced := lastHandover(all, s.Time); replaced.After(forked) {
		forked = replaced
	}
	ranges := legacyRanges(all, s.Time, s.export.Logs)
	// The later ranges of a segment cannot be read without the earlier ones.
	var ambiguous []Segment
	for _, segment := range legacySegments(ranges) {
		old := slices.ContainsFunc(ranges, func(r listedRange) bool { return r.Name == segment.Ranges[0].Name && !r.time.After(forked) })
		if old && segment.size() > emptySegment {
			ambiguous = append(ambiguous, segment)
		} else {
			s.WAL = append(s.WAL, segment)
		}
	}
	s.Warnings = append(s.Warnings, "version 0.3.0 wrote this restore point. It does not list its WAL, so WAL data missing from the backup cannot always be detected")
	if len(ambiguous) == 0 {
		return nil
	}
	switch what := human.Count(len(ambiguous), "WAL segment"); sel.AmbiguousWAL {
	case ReplayAmbiguous:
		s.WAL = append(s.WAL, ambiguous...)
		s.Warnings = append(s.Warnings, "replayed "+what+" that may belong to an earlier history of the store")
	case SkipAmbiguous:
		s.Warnings = append(s.Warnings, "skipped "+what+" that may belong to an earlier history of the store")
	default:
		return series.Errorf(ErrAmbiguous, "version 0.3.0 wrote this restore point, and the store appears to have been restored, migrated or replaced after %s. "+
			"The backup does not record whether %s from before then (starting with %s) should be replayed. Use --ambiguous-wal=skip, which may lose unflushed samples, "+
			"or --ambiguous-wal=replay, which may bring back deleted or overwritten samples", forked.Format(TimeLayout), what, ambiguous[0].Ranges[0].Name)
	}
	return nil
}

// lastFork returns the time of the last restore point after which the catalog version went backwards,
// or the zero time. If another store wrote that restore point, the user must select one explicitly.
func (s *Snapshot) lastFork(ctx context.Context, sel Selection) (time.Time, error) {
	all, err := Points(ctx, s.from)
	if err != nil {
		return time.Time{}, err
	}
	all = slices.DeleteFunc(all, func(p Point) bool { return !p.Legacy() || p.Time.After(s.Time) })
	for i := len(all) - 2; i >= 0; i-- {
		if all[i].version <= all[i+1].version {
			continue
		}
		e, err := readExport(ctx, s.from, all[i].Catalog)
		if err == nil && e.store() != s.export.store() && sel.At.IsZero() {
			return time.Time{}, series.Errorf(ErrAmbiguous, "more than one store wrote to this backup location with version 0.3.0: the restore points %s (%s) and %s (%s) "+
				"belong to different stores. Select one with --at", all[i].Time.Format(TimeLayout), human.Count(all[i].Files, "file"), s.Time.Format(TimeLayout), human.Count(s.Files, "file"))
		}
		return all[i].Time, ignoreDamage(err)
	}
	return time.Time{}, nil
}

// lastHandover returns the last time up to at when all WALs ended and others began, or the zero time.
// That is what a restore or migration with a PostgreSQL catalog looks like, because it renames the WAL.
func lastHandover(all []listedRange, at time.Time) (handover time.Time) {
	type span struct{ first, last time.Time }
	spans := map[string]span{}
	for _, r := range all {
		if !r.legacy {
			continue
		}
		log := r.log
		if strings.HasPrefix(log, escaped(manifest.ShardLog(0)+"/")) {
			log = manifest.ShardLog(0) // Shards come and go without a handover.
		}
		s, ok := spans[log]
		if !ok || r.time.Before(s.first) {
			s.first = r.time
		}
		if r.time.After(s.last) {
			s.last = r.time
		}
		spans[log] = s
	}
	for _, candidate := range spans {
		end, followed, overlapped := candidate.last, false, false
		for _, s := range spans {
			followed = followed || s.first.After(end) && !s.first.After(at)
			overlapped = overlapped || !s.first.After(end) && s.last.After(end)
		}
		if followed && !overlapped && end.After(handover) {
			handover = end
		}
	}
	return handover
}
