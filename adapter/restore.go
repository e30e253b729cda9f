package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
	"herringbone/adapter/offline"
	"herringbone/adapter/terminal"
	"herringbone/adapter/transfer"
	"herringbone/internal/human"
	"herringbone/storage/backup"
	"herringbone/storage/oldwal"
	"herringbone/storage/series"
)

func (b *backupCommands) runRestore(ctx context.Context, f flags, cfg config.Config, stdout io.Writer) error {
	partial := len(b.match) > 0 || b.tenant != ""
	if b.unflushed != "" && (partial || b.urlSet || b.days) {
		return errors.New("--unflushed cannot be combined with --match, --tenant, --url or --days")
	}
	if !partial && (b.start != "" || b.end != "") {
		return errors.New("--start and --end require --match or --tenant")
	}
	if !partial && b.urlSet {
		return errors.New("--url requires --match or --tenant: a full restore writes to an empty data directory, not to a running node")
	}
	err := b.withSnapshot(ctx, cfg, stdout, func(s *backup.Snapshot) (err error) {
		switch {
		case partial:
			err = b.restorePart(ctx, s, stdout)
		case b.unflushed != "":
			err = b.restoreUnflushed(ctx, cfg, cmp.Or(b.to, f.DataDir), s, stdout)
		default:
			err = b.restoreAll(ctx, cfg, cmp.Or(b.to, f.DataDir), s, stdout)
		}
		if errors.Is(err, backup.ErrDamaged) {
			return fmt.Errorf("%w\nSelect another restore point with --at, or restore the intact data with --skip-damaged", err)
		}
		return err
	})
	if !partial && b.files == nil && errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w\nA restore runs as the owner of the target directory. If that user cannot read the backup or its credentials, create that directory, and run the command as root with --from", err)
	}
	return err
}

func (b *backupCommands) restoreAll(ctx context.Context, cfg config.Config, dir string, s *backup.Snapshot, stdout io.Writer) error {
	if location := cmp.Or(b.from, cfg.Backup.To); (config.BackupConfig{To: location}).Directory() {
		if err := config.CheckBackupDirectory(location, dir); err != nil {
			return err
		}
	}
	shown := terminal.Show(os.Stderr, "restore", s.Of)
	r, err := offline.Restore(ctx, cfg, dir, s)
	shown()
	if err != nil && !errors.Is(err, offline.ErrNoCatalogCopy) {
		permanent := errors.Is(err, series.ErrInvalid) || errors.Is(err, series.ErrCorrupt)
		if !permanent && backup.CheckFinished(dir) != nil {
			return fmt.Errorf("%w (run the command again to resume the restore)", err)
		}
		return err
	}
	var samples int64
	for _, n := range r.Days {
		samples += n
	}
	fmt.Fprintf(stdout, "Restored %s into %s: %s, %s, %s.\n",
		s.Time.Format(backup.TimeLayout), dir, human.Count(r.Files, "file"), human.Bytes(r.Bytes), human.Count(samples, "raw sample"))
	fmt.Fprintln(stdout, "Tenants, tokens and the tenant mode were reset to the restore point: tokens that were revoked since then work again, and newer tokens do not exist. "+
		"Check them before you give clients access.")
	fmt.Fprintln(stdout, "Also undone: all later writes, deletes and changes to rule groups. A backup does not include the configuration, rule files or the forwarding queue.")
	if os.Geteuid() == 0 {
		fmt.Fprintf(stdout, "The restored files belong to root. If the node runs as another user, run \"chown -R USER: %s\" before you start it.\n", dir)
	}
	warnIfBackupsWouldFail(cmp.Or(cfg.Backup.To, b.from), stdout)
	if r.Shards > 1 {
		fmt.Fprintf(stdout, "The source had %d shards, and the restored store has one. To add shards, start all nodes and send POST /-/shards?count=%[1]d. "+
			"Then repeat any \"herringbone cluster pin\" and \"herringbone cluster set-default\" commands.\n", r.Shards)
	}
	if b.days {
		for _, day := range slices.Sorted(maps.Keys(r.Days)) {
			fmt.Fprintf(stdout, "%s  %d\n", time.UnixMilli(day*series.DayMillis).UTC().Format(time.DateOnly), r.Days[day])
		}
	}
	return errors.Join(printFindings(stdout, "", r.Findings), err)
}

// warnIfBackupsWouldFail checks a backup directory as the node's user, who may have another ID than on the machine that wrote it.
// The restore itself does not show that, because it can read as root.
func warnIfBackupsWouldFail(location string, stdout io.Writer) {
	if !(config.BackupConfig{To: location}).Directory() {
		return
	}
	if os.Geteuid() == 0 { // The node's user is unknown.
		fmt.Fprintf(stdout, "If the node backs up to %s, its user must also own that directory and everything in it.\n", location)
		return
	}
	err := backup.CheckWritable(location)
	if err == nil {
		return
	}
	name, _ := lookUpUser(os.Geteuid(), os.Getegid())
	remedy := unwritableBackupRemedy(location, strings.TrimPrefix(name, "#"), err)
	fmt.Fprintf(stdout, "Warning: user %s cannot write to the backup location (%v). If the node backs up there, its backups fail until you %s.\n", name, err, remedy)
}

// unwritableBackupRemedy says what to do about an error of backup.CheckWritable.
func unwritableBackupRemedy(location, owner string, cause error) string {
	if !errors.Is(cause, fs.ErrPermission) {
		return "correct that"
	}
	if _, err := os.Stat(location); errors.Is(err, fs.ErrNotExist) { // The error is about a parent, which may hold other things.
		return fmt.Sprintf("run \"install -d -m 700 -o %s %s\"", owner, location)
	}
	return fmt.Sprintf("run \"chown -R %s %s\"", owner, location)
}

// restoreUnflushed hands a lost WAL to the node of a data directory.
func (b *backupCommands) restoreUnflushed(ctx context.Context, cfg config.Config, dir string, s *backup.Snapshot, stdout io.Writer) error {
	if !datadir.IsDataDir(dir) || !cfg.Roles.Has(config.Ingest) {
		return fmt.Errorf("%s is not the data directory of a node with the ingest role: run the command on such a node, with its --data.dir", dir)
	}
	if err := oldwal.Restore(dir, s.Store, s.Time, func(to string) (int64, error) { return s.DownloadWAL(ctx, b.unflushed, to) }); err != nil {
		return err
	}
	fmt.Fprintf(stdout, "Copied the WAL into %s. Within seconds, or at its next start, the node adds the missing samples and logs \"recovered samples from an old WAL\".\n"+
		"It does not restore exemplars, metadata, samples that were deleted later, or samples for which the store has another value.\n"+
		"If a tenant's list of delete requests no longer goes back to this WAL, the node leaves its samples out, logs a warning and keeps the files.\n", dir)
	return printFindings(stdout, "", s.Findings())
}

// restorePart writes the selected series of a restore point to a running node.
func (b *backupCommands) restorePart(ctx context.Context, s *backup.Snapshot, stdout io.Writer) error {
	tenant, err := series.ParseTenant(cmp.Or(b.tenant, string(series.DefaultTenant)))
	if err != nil {
		return fmt.Errorf("invalid --tenant: %w", err)
	}
	e, err := b.export(b.node)
	if err != nil {
		return err
	}
	headers, err := parseHeaders(b.node.headers)
	if err != nil {
		return err
	}
	sameTenant, err := e.Node.PreferTenant(ctx, string(tenant), headers)
	if err != nil {
		return err
	}
	if b.to != "" {
		if err := os.MkdirAll(b.to, 0o700); err != nil {
			return err
		}
	}
	w := &transfer.StoreWriter{Writer: transfer.Writer{Node: e.Node, Requests: 4, SkipRelabel: true}}
	shown := terminal.Show(os.Stderr, "restore", s.Of)
	part := backup.Part{Tenant: tenant, Selectors: e.Selectors, MinT: e.MinT, MaxT: e.MaxT, OnlyTenant: b.tenant == "" && !sameTenant}
	downsampled, err := s.ReadPart(ctx, part, b.to, w)
	shown()
	if errors.Is(err, backup.ErrSeveralTenants) {
		return errors.New("nothing was restored: the backup has several tenants, and your token or header does not select the default tenant. Set --tenant to the tenant to read from")
	}
	if err != nil {
		return err
	}
	at, findings := s.Time.Format(backup.TimeLayout), s.Findings()
	if n := len(downsampled); n > 0 {
		findings = append(findings, fmt.Sprintf("Not restored: on %s from %s to %s, some matching series have only downsampled data, which cannot be written to a running node. "+
			"To query that data, restore the whole backup into a separate directory (herringbone restore --at=%s --to=DIR) and start a node on it.",
			human.Count(n, "day"), downsampled[0].Format(time.DateOnly), downsampled[n-1].Format(time.DateOnly), at))
	}
	counts := w.Counts()
	read, stored := w.Read.Load(), w.Written.Load()-counts.Dropped
	if read+w.Exemplars == 0 && len(findings) == 0 {
		return fmt.Errorf("nothing was restored: restore point %s has no matching samples for tenant %q. Check --tenant, --match, --start, --end and --at", at, tenant)
	}
	fmt.Fprintf(stdout, "Restored %d of %s and %d of %s from restore point %s to %v.\n",
		stored, human.Count(read, "sample"), w.ExemplarsWritten, human.Count(w.Exemplars, "exemplar"), at, w.Node)
	if len(b.match) == 0 {
		fmt.Fprintln(stdout, "A partial restore does not bring back the tenant's settings, tokens, rule groups, alert state, metric metadata or usage. "+
			"To look them up, restore the whole backup into a separate directory.")
		for _, name := range s.RuleGroups {
			fmt.Fprintf(stdout, "Rule group left out: %q\n", name)
		}
	}
	if !sameTenant {
		fmt.Fprintf(stdout, "The samples of tenant %q were written to another tenant, which your token or header selects.\n", tenant)
	}
	if counts.Dropped > 0 {
		findings = append(findings, "Not restored: the node's relabelling rules dropped "+human.Count(counts.Dropped, "sample")+".")
	}
	for _, text := range w.Rejections() {
		findings = append(findings, "rejected: "+text)
	}
	if len(findings) > 0 || stored < read || w.ExemplarsWritten < w.Exemplars {
		return errors.New(strings.Join(append([]string{"the restore is incomplete"}, findings...), "\n"))
	}
	return nil
}
