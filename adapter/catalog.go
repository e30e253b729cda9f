package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/adapter/offline"
	"herringbone/adapter/terminal"
	"herringbone/internal/human"
	"herringbone/storage/catalog"
	"herringbone/storage/rebuild"
)

// rebuildCatalog rebuilds the catalog of a stopped node and reports what could not be recovered. It
// returns errFindings if files are missing or corrupt, or if the order of writes or the choice of files is uncertain.
func rebuildCatalog(ctx context.Context, f flags, cfg config.Config, stdout io.Writer) error {
	if f.incomplete && !f.salvage {
		return errors.New("--allow-missing-files requires --salvage")
	}
	var p rebuild.Progress
	shown := terminal.Show(os.Stderr, "catalog rebuild", p.Of)
	r, err := offline.Rebuild(ctx, cfg, f.DataDir, offline.RebuildOptions{Salvage: f.salvage, AllowMissing: f.incomplete, Progress: &p})
	shown()
	switch {
	case err != nil:
		return err
	case r.Sound:
		printIntact(stdout, &r, cfg)
		return nil
	case r.Replayed:
		fmt.Fprintf(stdout, "Recovered the catalog from the log in the bucket: %s. Unflushed samples are only in the nodes' data directories and in backups.\n", human.Count(r.Copied, "file"))
		if r.WentBack {
			fmt.Fprintln(stdout, "Warning: the bucket was restored to an earlier state. Later flushes, deletes and changes to tenants, tokens and rules no longer apply.")
		}
		printUnknown(stdout, r.Unknown)
	case r.Copy.IsZero():
		fmt.Fprintf(stdout, "The bucket has no catalog snapshot. Rebuilt the catalog from the data files alone: %s, %s.\n"+
			"Not recovered: tenants, their settings, tokens and rule groups; delete requests (deleted samples reappear unless compaction and garbage collection had removed them); metric metadata, "+
			"until clients send it again; and the order of writes to the same sample just before a compaction.\n", human.Count(r.Added, "file"), human.Bytes(r.AddedBytes))
	default:
		fmt.Fprintf(stdout, "Rebuilt the catalog from the snapshot taken at %s (%s), and added %s (%s) that it does not list.\n",
			r.Copy.UTC().Format(time.RFC3339), human.Count(r.Copied, "file"), human.Count(r.Added, "file"), human.Bytes(r.AddedBytes))
		printReplay(stdout, r.Log)
		printUnrecovered(stdout, &r.Report, !cfg.Catalog.Embedded())
	}
	if !r.Replayed {
		fmt.Fprintln(stdout, "Unflushed samples are only in the nodes' data directories and in backups.")
	}
	if r.Mode != access.Off {
		fmt.Fprintf(stdout, "The tenant mode was not recovered and has been set to %s. To change it, run \"herringbone tenant mode\". "+
			"To create an operator token, run \"herringbone token first\".\n", r.Mode)
	} else if r.Copy.IsZero() && !r.Replayed {
		fmt.Fprintln(stdout, "The tenant mode is off, so requests need no token. If the store required tokens, run \"herringbone tenant mode token\" before you start the node.")
	}
	if len(r.Iceberg) > 0 {
		fmt.Fprintf(stdout, "The iceberg setting is enabled for these tenants, because their newest file is Iceberg-compatible: %s.\n", joined(r.Iceberg))
	}
	if r.RetentionPaused {
		fmt.Fprintln(stdout, "Retention is paused, because tenant retention settings may have been lost. Start the node, check \"herringbone tenant list\" and "+
			"\"herringbone token list\", and then run \"herringbone catalog resume-retention\".")
	}
	if r.Left > 0 {
		fmt.Fprintf(stdout, "Skipped %s that compaction has replaced or will create again, or whose samples were all deleted.\n", human.Count(r.Left, "object"))
	}
	if len(r.Uncertain) > 0 {
		fmt.Fprintln(stdout, "Check the uncertain files below before you start the node. See \"Uncertain files\" in docs/reference/salvage.md.")
	}
	if len(r.Unlisted) > 0 {
		fmt.Fprintf(stdout, "Left out %s that the snapshot should list if they were committed. They come from interrupted flushes, "+
			"or from commits that the database lost, in which case their samples are not recovered:\n", human.Count(len(r.Unlisted), "flushed file"))
		for _, name := range r.Unlisted {
			fmt.Fprintln(stdout, "left out: "+name)
		}
	}
	if r.Kept {
		printKept(stdout, cfg)
	}
	if r.Before != "" {
		fmt.Fprintf(stdout, "The previous catalog is in %s.\n", r.Before)
	}
	return errors.Join(printFindings(stdout, "damaged: ", r.Damaged), printMissing(stdout, r.Missing, f.incomplete), printFindings(stdout, "order unknown: ", r.Unordered),
		printFindings(stdout, "uncertain: ", r.Uncertain))
}

const missingAdvice = `Queries that need a missing file fail. Put it back, or run "herringbone catalog rebuild --salvage --allow-missing-files" ` +
	`(with PostgreSQL, first replace the database with an empty one) to continue from the files that the bucket has.`

// mirrorLoss is needed because the snapshot may have been written during the recovery, so its time does not bound the loss.
const mirrorLoss = `If the bucket was restored from a mirror, all deletes and changes to tenants, tokens and rules since the mirror copied _catalog/ are lost in any case.`

const unknownAdvice = `They may be harmless leftovers of an interrupted flush or compaction, or of an earlier recovery. If the bucket was restored from a mirror, queries may lack their samples. ` +
	`To add them, stop all nodes and run "herringbone catalog rebuild --salvage --allow-missing-files" (with PostgreSQL, first replace the database with an empty one).`

// printIntact reports on a catalog that did not have to be rebuilt.
func printIntact(stdout io.Writer, r *offline.Rebuilt, cfg config.Config) {
	switch {
	case len(r.Missing) > 0:
		fmt.Fprintf(stdout, "The catalog is intact. Warning: the bucket lacks %s, such as %s. %s\n", human.Count(len(r.Missing), "file"), r.Missing[0], missingAdvice)
	case r.Advanced:
		fmt.Fprintln(stdout, "The catalog is intact. Updated this node's WAL position: segments that are no longer in its data directory now count as flushed.")
	case len(r.Unknown) > 0:
		fmt.Fprintln(stdout, "The catalog is usable, so nothing was done to its list of files.")
	default:
		fmt.Fprintln(stdout, "The catalog is intact and up to date: nothing was done.")
	}
	printUnknown(stdout, r.Unknown)
	if r.Kept {
		printKept(stdout, cfg)
	}
}

// maxUnknownListed keeps the advice on the screen.
const maxUnknownListed = 10

// printUnknown reports the files that the catalog has no record of. They are not findings, because any crash can leave some.
func printUnknown(stdout io.Writer, names []string) {
	if len(names) == 0 {
		return
	}
	fmt.Fprintf(stdout, "Warning: the bucket has %s that the catalog does not know:\n", human.Count(len(names), "file"))
	for _, name := range names[:min(len(names), maxUnknownListed)] {
		fmt.Fprintln(stdout, "left out: "+name)
	}
	if len(names) > maxUnknownListed {
		fmt.Fprintln(stdout, `"herringbone fsck --orphans" lists all of them.`)
	}
	fmt.Fprintln(stdout, unknownAdvice)
	fmt.Fprintln(stdout, mirrorLoss)
}

// printKept says how long garbage collection spares the files that were left out.
func printKept(stdout io.Writer, cfg config.Config) {
	if cfg.Collection.MaxShare >= 1 {
		fmt.Fprintln(stdout, `Warning: collection.max_share is 1, which allows the deletion of files that were left out. Lower it before you start a node, to keep them until you run "herringbone catalog resume-collection".`)
		return
	}
	fmt.Fprintln(stdout, `Files that were left out are not deleted until you run "herringbone catalog resume-collection".`)
}

// printMissing lists the missing files. They are findings unless the administrator has accepted their loss.
func printMissing(stdout io.Writer, names []string, allowed bool) error {
	if len(names) == 0 {
		return nil
	}
	if !allowed {
		fmt.Fprintln(stdout, missingAdvice)
		return printFindings(stdout, "missing: ", names)
	}
	fmt.Fprintf(stdout, "Removed %s from the catalog, and added the other files of the same days in their place. Samples that were in no other file are lost.\n",
		human.Count(len(names), "missing file"))
	for _, name := range names {
		fmt.Fprintln(stdout, "removed: "+name)
	}
	return nil
}

// printReplay says how much of the log a salvage has applied to its snapshot.
func printReplay(stdout io.Writer, log catalog.Imported) {
	if log.Applied > 0 {
		fmt.Fprintf(stdout, "That includes the changes in the catalog log after the snapshot (entries: %d).\n", log.Applied)
	}
	if log.Skipped > 0 {
		fmt.Fprintf(stdout, "Warning: the catalog log has a missing or corrupt entry. Its changes and all later ones were not applied (entries: %d).\n", log.Skipped)
	}
}

// printUnrecovered says which changes a rebuild from a snapshot lacks.
func printUnrecovered(stdout io.Writer, r *rebuild.Report, shared bool) {
	fmt.Fprintf(stdout, "Not recovered: delete requests and changes to tenants, tokens and rules after %s, unless the log had them, and new metric metadata after the snapshot. "+
		"Changes that an earlier salvage lost are still missing, so if you ran one, its time applies instead.\n",
		time.UnixMilli(r.Log.Until).UTC().Format(time.RFC3339))
	fmt.Fprintln(stdout, mirrorLoss)
	if shared {
		fmt.Fprintln(stdout, "Earlier changes that the database lost in a failover or restore before the snapshot was taken are not recovered either. This command cannot detect every such loss.")
	}
	if len(r.Unordered) > 0 {
		fmt.Fprintf(stdout, "The order of writes is unknown for %s, listed below. Their samples were added, but where a sample was written twice, the earlier value may win. Repeat those overwrites.\n",
			human.Count(len(r.Unordered), "file"))
	}
}

// claimBucket makes the catalog of a stopped node the owner of its bucket, and starts a new backup timeline.
func claimBucket(ctx context.Context, f flags, cfg config.Config, stdout io.Writer) error {
	if f.incomplete && !f.abandon {
		return errors.New("--allow-missing-files requires --abandon-commits")
	}
	files, behind, err := offline.Claim(ctx, cfg, f.DataDir, offline.ClaimOptions{Abandon: f.abandon, AllowMissing: f.incomplete})
	if err != nil {
		return err
	}
	if behind && !f.abandon {
		fmt.Fprintln(stdout, "The catalog was behind, and has recovered the later commits from the log in the bucket.")
	} else if behind {
		fmt.Fprintln(stdout, "Warning: the catalog log had later commits than this catalog. Their flushes, deletes and changes to tenants, tokens and rules no longer apply.")
	}
	_, err = fmt.Fprintf(stdout, "The bucket now belongs to this catalog, which lists %s.\n", human.Count(files, "file"))
	return err
}

// resumeRetention ends the pause that a rebuild put on retention. The node may be running.
func resumeRetention(ctx context.Context, f flags, cfg config.Config, stdout io.Writer) error {
	paused, err := offline.ResumeRetention(ctx, cfg, f.DataDir)
	switch {
	case err != nil:
		return err
	case paused:
		fmt.Fprintln(stdout, "Retention has been resumed and applies from its next run.")
	default:
		fmt.Fprintln(stdout, "Retention is not paused.")
	}
	return nil
}

// resumeCollection ends the pause that a rebuild put on the deletion of unknown files. The node may be running.
func resumeCollection(ctx context.Context, f flags, cfg config.Config, stdout io.Writer) error {
	paused, err := offline.ResumeCollection(ctx, cfg, f.DataDir)
	switch {
	case err != nil:
		return err
	case paused:
		fmt.Fprintln(stdout, "Garbage collection has been resumed. It deletes the files that the catalog does not know, unless they exceed collection.max_share.")
	default:
		fmt.Fprintln(stdout, "Garbage collection of unknown files is not paused.")
	}
	return nil
}
