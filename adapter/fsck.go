package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"

	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
	"herringbone/adapter/offline"
	"herringbone/adapter/terminal"
	"herringbone/internal/human"
	"herringbone/storage/fsck"
)

// errFindings means that a command ran to its end and has reported findings.
var errFindings = errors.New("problems were found, and are listed on standard output")

// runFsck checks the data directory of a node that does not run, and writes one
// line a finding to stdout. It returns errFindings if there was one.
func runFsck(ctx context.Context, f flags, cfg config.Config, stdout io.Writer) error {
	findings := 0
	how := datadir.Inspect
	if f.orphans {
		how = datadir.Change
	}
	err := offline.Run(ctx, cfg, f.DataDir, how, func(d *datadir.Dir) error {
		var read atomic.Int64
		o := fsck.Options{
			Node: d.Node, Orphans: f.orphans, RecordOrphans: f.orphans,
			Read: func(bytes int64) { read.Add(bytes) },
		}
		totals, err := d.Catalog.Totals(ctx)
		if err != nil {
			return err
		}
		defer terminal.Show(os.Stderr, "fsck", func() (int64, int64) { return read.Load(), totals.LiveBytes })()
		return fsck.Run(ctx, d.FS, d.Objects.Stored, d.Catalog, f.DataDir, o, func(f fsck.Finding) {
			findings++
			fmt.Fprintf(stdout, "%s: %s\n", f.Kind, f.What)
		})
	})
	if err != nil {
		return err
	}
	fmt.Fprintf(stdout, "%s in %s\n", human.Count(findings, "finding"), f.DataDir)
	if findings > 0 {
		return errFindings
	}
	return nil
}
