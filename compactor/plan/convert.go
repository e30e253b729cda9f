package plan

import (
	"slices"

	"herringbone/storage/manifest"
)

// convert plans the conversion of the files that no other job of the plan uses.
func (p *planner) convert(sh *partitionFiles) {
	if sh.kind == manifest.Exemplars {
		return
	}
	for i, f := range sh.files {
		why := p.whyConvert(f)
		if why == "" || !p.free(f) {
			continue
		}
		files := withTies(sh.files[i:])
		if slices.ContainsFunc(files, func(f *manifest.File) bool { return !p.free(f) }) {
			continue
		}
		p.add(Job{
			Kind: Convert, Tenant: sh.tenant, Rows: sh.kind, Partition: sh.partition, Level: f.Level, Unit: UnitOfFile(f),
			Inputs: inputs(files, true), Why: why,
		})
	}
}

// whyConvert returns "" if a file has the format that it should have.
func (p *planner) whyConvert(f *manifest.File) string {
	switch {
	case p.Iceberg[f.Tenant] && !p.IcebergReady(f):
		return "Iceberg format"
	case p.OldIndexes[f.ID] && p.closed(UnitOfFile(f)) && !p.waiting[f.ID]: // A merge will rewrite the others.
		return "series index format"
	}
	return ""
}

// withTies returns the first of files, which are in the order of writing, and the later ones that its copy would overtake.
// Files with the same sequence number, which a catalog rebuild can produce, are ordered by ID, and a copy gets a new ID.
func withTies(files []*manifest.File) []*manifest.File {
	chosen := []*manifest.File{files[0]}
	for _, f := range files[1:] {
		if f.Seq != files[0].Seq || f.Kind != manifest.Samples {
			break
		}
		if slices.ContainsFunc(chosen, func(earlier *manifest.File) bool { return MayShare(earlier, f) }) {
			chosen = append(chosen, f)
		}
	}
	return chosen
}
