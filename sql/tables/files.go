package tables

import (
	"context"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"

	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/storage/manifest"
)

// liveFiles are the tenant's files of all kinds.
func (ts *Schema) liveFiles() []*manifest.File {
	snapshot := ts.store.Snapshot()
	var list []*manifest.File
	for _, kind := range snapshot.Kinds(ts.tenant) {
		list = append(list, snapshot.Files(ts.tenant, kind, math.MinInt64, math.MaxInt64)...)
	}
	return list
}

func writeFiles(ctx context.Context, ts *Schema, w io.Writer, _ syntax.Filter) error {
	type file = *manifest.File
	return plan.WriteRows(w, []plan.ArrowColumn[file]{
		plan.TextColumn("id", func(f file) string { return f.ID }),
		plan.TextColumn("kind", func(f file) string { return string(f.Kind) }),
		plan.TextColumn("partition", func(f file) string { return f.Partition }),
		plan.DaysColumn("day", func(f file) int64 { return f.Day }),
		plan.IntColumn("days", func(f file) int64 { return int64(f.Days) }),
		plan.IntColumn("level", func(f file) int64 { return int64(f.Level) }),
		plan.TextColumn("name", func(f file) string { return f.Name }),
		plan.IntColumn("bytes", func(f file) int64 { return f.Size }),
		plan.IntColumn("rows", func(f file) int64 { return f.Rows }),
		plan.IntColumn("series", func(f file) int64 { return f.Series }),
		plan.MillisColumn("min_time", func(f file) int64 { return f.MinT }),
		plan.MillisColumn("max_time", func(f file) int64 { return f.MaxT }),
		plan.OptionalTextColumn("min_name", func(f file) string { return f.MinName }),
		plan.OptionalTextColumn("max_name", func(f file) string { return f.MaxName }),
		plan.IntColumn("sequence", func(f file) int64 { return f.Seq }),
		plan.TextColumn("writer", func(f file) string { return f.Writer }),
		plan.MillisColumn("created", func(f file) int64 { return f.Created }),
	}, ts.liveFiles())
}

// partition sums up the files of one partition.
type partition struct {
	first       *manifest.File
	files       int64
	level       int
	byLevel     map[int]int // Files.
	bytes, rows int64
	minT, maxT  int64
}

func writePartitions(ctx context.Context, ts *Schema, w io.Writer, _ syntax.Filter) error {
	type key struct {
		kind      manifest.Kind
		partition string
		day       int64
		days      int
	}
	known := map[key]*partition{}
	var list []*partition
	for _, f := range ts.liveFiles() {
		k := key{f.Kind, f.Partition, f.Day, f.Days}
		p := known[k]
		if p == nil {
			p = &partition{first: f, byLevel: map[int]int{}, minT: f.MinT, maxT: f.MaxT}
			known[k] = p
			list = append(list, p)
		}
		p.files++
		p.byLevel[f.Level]++
		p.level = max(p.level, f.Level)
		p.bytes, p.rows = p.bytes+f.Size, p.rows+f.Rows
		p.minT, p.maxT = min(p.minT, f.MinT), max(p.maxT, f.MaxT)
	}
	return plan.WriteRows(w, []plan.ArrowColumn[*partition]{
		plan.TextColumn("kind", func(p *partition) string { return string(p.first.Kind) }),
		plan.TextColumn("partition", func(p *partition) string { return p.first.Partition }),
		plan.DaysColumn("day", func(p *partition) int64 { return p.first.Day }),
		plan.IntColumn("days", func(p *partition) int64 { return int64(p.first.Days) }),
		plan.IntColumn("files", func(p *partition) int64 { return p.files }),
		plan.IntColumn("max_level", func(p *partition) int64 { return int64(p.level) }),
		plan.MapColumn("files_by_level", func(p *partition, add func(level, files string)) {
			for _, level := range slices.Sorted(maps.Keys(p.byLevel)) {
				add(strconv.Itoa(level), strconv.Itoa(p.byLevel[level]))
			}
		}),
		plan.IntColumn("bytes", func(p *partition) int64 { return p.bytes }),
		plan.IntColumn("rows", func(p *partition) int64 { return p.rows }),
		plan.MillisColumn("min_time", func(p *partition) int64 { return p.minT }),
		plan.MillisColumn("max_time", func(p *partition) int64 { return p.maxT }),
	}, list)
}
