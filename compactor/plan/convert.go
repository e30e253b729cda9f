package plan

import (
	"slices"

	"herringbone/storage/catalog"
)

// convert plans the conversion of the files that no other job of the plan uses.
func (p *planner) convert(sh *partitionFiles) {
	if !p.Iceberg[sh.tenant] || sh.kind == catalog.Exemplars {
		return
	}
	for i, f := range sh.files {
		if !p.free(f) || p.IcebergReady(f) {
			continue
		}
		files := withTies(sh.files[i:])
		if slices.ContainsFunc(files, func(f *catalog.File) bool { return !p.free(f) }) {
			continue
		}
		p.add(Job{
			Kind: Convert, Tenant: sh.tenant, Rows: sh.kind, Partition: sh.partition, Level: f.Level, Unit: UnitOfFile(f),
			Inputs: inputs(files, true), Why: "Iceberg format",
		})
	}
}

// withTies returns the first of files, which are in the order of writing, and the later ones that its copy would overtake.
// Files with the same sequence number, which a catalog rebuild can produce, are ordered by ID, and a copy gets a new ID.
func withTies(files []*catalog.File) []*catalog.File {
	chosen := []*catalog.File{files[0]}
	for _, f := range files[1:] {
		if f.Seq != files[0].Seq || f.Kind != catalog.Samples {
			break
		}
		if slices.ContainsFunc(chosen, func(earlier *catalog.File) bool { return mayShare(earlier, f) }) {
			chosen = append(chosen, f)
		}
	}
	return chosen
}
