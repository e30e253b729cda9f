package compactor

import (
	"errors"
	"testing"

	"github.com/oklog/ulid/v2"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

func TestGuardExemptsOnlyTheFilesOfADeletedTenant(t *testing.T) {
	request := ulid.Make().String()
	y := newTestNode(t, func(o *Options) {
		o.Collect.MinFiles, o.LastErasure = 3, func(series.Tenant) string { return request }
	})
	add := func() (files []manifest.File) {
		for i := range 4 {
			files = append(files, y.add(func(f *manifest.File) { f.Partition = name(i) })...)
		}
		return files
	}
	erased := add()
	y.rig.Edit(manifest.Edit{Tombstones: []manifest.Tombstone{{
		ID: request, Tenant: "default", Cause: manifest.Deleted, MaxT: y.now.UnixMilli(), Created: y.now.UnixMilli(),
		Matchers: []*labels.Matcher{labels.MustNewMatcher(labels.MatchNotEqual, labels.MetricName, "")},
	}}})
	y.remove(erased...)
	y.now = y.now.Add(2 * y.opts.Collect.Grace)
	if err := y.Collect(t.Context(), y.now); err != nil || y.has(erased[0].Name) {
		t.Fatalf("the deleted tenant's files were not collected: %v", err)
	}
	y.remove(add()...)
	y.now = y.now.Add(2 * y.opts.Collect.Grace)
	if err := y.Collect(t.Context(), y.now); !errors.Is(err, plan.ErrRefused) {
		t.Errorf("the next owner's files: %v", err)
	}
}
