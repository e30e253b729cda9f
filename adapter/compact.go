package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
	"herringbone/adapter/node"
	"herringbone/adapter/offline"
	"herringbone/adapter/terminal"
	"herringbone/compactor"
	"herringbone/compactor/plan"
	"herringbone/compactor/retention"
	"herringbone/internal/human"
	"herringbone/promql"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// compact does the compactor's work in the data directory of a node that does not
// run, or with --plan says what it would do. What is in the write-ahead log only
// stays there.
func compact(ctx context.Context, f flags, cfg config.Config, stdout io.Writer) error {
	how := datadir.Change
	if f.plan {
		how = datadir.Inspect
	}
	return offline.Run(ctx, cfg, f.DataDir, how, func(d *datadir.Dir) error {
		if err := offline.RejectStale(ctx, d.Catalog, f.DataDir); err != nil {
			return err
		}
		mismatch := node.CheckRetention(cfg, f.DataDir)
		settings, err := node.TenantSettings(ctx, d.Catalog)
		if err != nil {
			return err
		}
		cfg := cfg.WithTenants(settings)
		if mismatch != nil && !f.override && !cfg.RetainsEverything() {
			mismatch = fmt.Errorf("%w\nPass the node's --config.file, --storage.retention and --enable-feature, or confirm these settings with --override-retention", mismatch)
			if !f.plan {
				return fmt.Errorf("nothing was done, because samples could be deleted that the node would retain: %w", mismatch)
			}
			fmt.Fprintf(os.Stderr, "Warning: %v.\n\n", mismatch)
		}
		o, err := cfg.CompactorOptions(0)
		if err != nil {
			return err
		}
		counted := prometheus.NewRegistry()
		o.Catalog, o.Bucket, o.Stored, o.Registerer, o.Node = d.Catalog, d.Objects.Background, d.Objects.Stored, counted, d.Node
		o.MayDelete, o.Iceberg = d.Catalog.ConfirmLog, config.IcebergTenants(settings)
		o.RetentionConfirmed, o.RetentionTemporary = f.override, !f.override // Only the node can check a change against its WAL.
		var dropsWait atomic.Bool
		o.HasUnflushed = func(ctx context.Context, _ series.Tenant, _ string, _, _ int64) (bool, error) {
			found, err := offline.MayHaveUnflushed(ctx, d.Catalog, f.DataDir, d.Node)
			if found {
				dropsWait.Store(true)
			}
			return found, err
		}
		k, err := compactor.New(o)
		if err != nil {
			return err
		}
		if f.plan {
			return writePlan(ctx, stdout, d.Catalog, k, o.Collect.Grace)
		}
		if err := offline.RaiseBaseFormat(ctx, d.Catalog); err != nil {
			return err
		}
		before, err := d.Catalog.Totals(ctx)
		if err != nil {
			return err
		}
		stop := terminal.Show(os.Stderr, "compact", merged(k, counted))
		err = k.RunOnce(ctx, compactor.OnceOptions{Expire: true, Compact: true, Collect: true})
		stop()
		if dropsWait.Load() {
			fmt.Fprintln(os.Stderr, "Raw samples were not dropped, because the WAL of this or another node may have samples for the same periods. A running node will drop them.")
		}
		return errors.Join(err, writeSummary(ctx, stdout, d.Catalog, k, counted, before), writeSkipped(stdout, k.Retention()))
	})
}

// writeSkipped names the retention settings that were not applied.
func writeSkipped(w io.Writer, m *retention.Manager) error {
	if advice := m.ClockAdvice(); advice != "" { // --override-retention does not end this wait.
		_, err := fmt.Fprintln(w, advice)
		return err
	}
	skipped := m.Skipped()
	if len(skipped) == 0 {
		return nil
	}
	_, err := fmt.Fprintf(w, "Skipped %s.\nTo apply the skipped settings now, and permanently delete what they expire, add --override-retention.\n", strings.Join(skipped, ".\nSkipped "))
	return err
}

// merged returns how many bytes the jobs have read, and how many the plans so far had.
func merged(k *compactor.Compactor, counted prometheus.Gatherer) terminal.Of {
	var planned, total int64
	return func() (int64, int64) {
		sum, err := sums(counted)
		if err != nil {
			return 0, 0
		}
		done := int64(sum("herringbone_compactor_read_bytes_total", ""))
		if now := k.Status().Backlog.Bytes; now != planned {
			planned, total = now, done+now
		}
		return done, total
	}
}

// writePlan says what compact would do, step by step. Only the compactor's jobs
// are exact: how retention takes files away is decided when it does.
func writePlan(ctx context.Context, w io.Writer, c *catalog.Catalog, k *compactor.Compactor, grace time.Duration) error {
	jobs, err := k.Planned(ctx)
	if err != nil {
		return err
	}
	var b strings.Builder
	b.WriteString("Compaction (based on the current files; retention runs first and may change the plan):\n")
	if err := plan.WritePlan(&b, jobs); err != nil {
		return err
	}
	b.WriteString("\nRetention:\n")
	for _, r := range k.Status().Retention {
		if err := writeRule(&b, c.Snapshot(), r); err != nil {
			return err
		}
	}
	before := time.Now().Add(-grace)
	due, err := c.Deleted(ctx, before, mostDue)
	if err != nil {
		return err
	}
	more := ""
	if len(due) == mostDue {
		more = " or more"
	}
	fmt.Fprintf(&b, "\nGarbage collection:\n%s%s (%s) removed from the catalog before %s would be deleted.\n",
		human.Count(len(due), "file"), more, human.Bytes(sizeOf(due)), calendar(before))
	b.WriteString("\nThis plan does not include follow-up jobs or expiry by size, and does not check retention.delay, retention.max_share and collection.max_share.\n")
	_, err = io.WriteString(w, b.String())
	return err
}

// mostDue bounds what is counted for the plan.
const mostDue = 20000

// writeRule says up to when a rule of retention hides samples, and which files
// may hold such.
func writeRule(b *strings.Builder, s *manifest.Snapshot, r retention.RetentionRecord) error {
	fmt.Fprintf(b, "tenant %s, %s, retention %s: ", r.Tenant, r.Rule, r.Keep)
	if r.Cutoff == nil {
		b.WriteString("nothing expires.\n")
		return nil
	}
	var matchers []*labels.Matcher
	if strings.HasPrefix(r.Rule, "{") { // Otherwise it is the default's name.
		var err error
		if matchers, err = promql.ParseSelector(r.Rule); err != nil {
			return fmt.Errorf("retention rule: %w", err)
		}
	}
	var files, bytes int64
	for _, kind := range s.Kinds(series.Tenant(r.Tenant)) {
		for _, f := range s.Files(series.Tenant(r.Tenant), kind, math.MinInt64, r.Cutoff.UnixMilli(), matchers...) {
			files++
			bytes += f.Size
		}
	}
	hidden := "nothing is marked as deleted yet"
	if r.HiddenUntil != nil {
		hidden = "already marked as deleted up to " + calendar(*r.HiddenUntil)
	}
	fmt.Fprintf(b, "samples up to %s expire, affecting at most %s; %s.\n", calendar(*r.Cutoff), filesAndSize(files, bytes), hidden)
	return nil
}

func filesAndSize(files, bytes int64) string {
	return human.Count(files, "file") + " (" + human.Bytes(bytes) + ")"
}

func calendar(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func sizeOf(files []catalog.DeletedFile) (bytes int64) {
	for i := range files {
		bytes += files[i].Size
	}
	return bytes
}

// writeSummary says what was done, as the compactor counted it.
func writeSummary(ctx context.Context, w io.Writer, c *catalog.Catalog, k *compactor.Compactor, counted prometheus.Gatherer, before catalog.Totals) error {
	after, err := c.Totals(ctx)
	if err != nil {
		return err
	}
	sum, err := sums(counted)
	if err != nil {
		return err
	}
	count := func(name, label string) int64 { return int64(sum("herringbone_compactor_"+name, label)) }
	done := count("jobs_total", "done")
	_, err = fmt.Fprintf(w, "Retention: %s removed%s.\n"+
		"Compaction: %s completed, %d not completed. Rows dropped: %d duplicate, %d deleted or expired, %d downsampled.\n"+
		"Garbage collection: %s deleted.\n"+
		"Storage: %s before, %s now; %s awaiting garbage collection.\n",
		human.Count(count("expired_files_total", ""), "file"), hiddenNow(k),
		human.Count(done, "job"), count("jobs_total", "")-done,
		count("rows_total", "duplicate"), count("rows_total", "hidden"), count("rows_total", "dropped"),
		filesAndSize(count("collected_files_total", ""), count("collected_bytes_total", "")),
		filesAndSize(before.LiveFiles, before.LiveBytes), filesAndSize(after.LiveFiles, after.LiveBytes), filesAndSize(after.RemovedFiles, after.RemovedBytes))
	return err
}

// hiddenNow names the rules of retention with a tombstone, and up to when it hides
// what files may still hold.
func hiddenNow(k *compactor.Compactor) string {
	var b strings.Builder
	for _, r := range k.Status().Retention {
		if r.HiddenUntil != nil {
			fmt.Fprintf(&b, "; tenant %s, %s: marked as deleted up to %s", r.Tenant, r.Rule, calendar(*r.HiddenUntil))
		}
	}
	return b.String()
}

// sums reads counters: the sum of a name's series, of those only that have the
// label value, if it is not empty.
func sums(g prometheus.Gatherer) (func(name, value string) float64, error) {
	families, err := g.Gather()
	if err != nil {
		return nil, fmt.Errorf("read the compactor's counters: %w", err)
	}
	return func(name, value string) (sum float64) {
		for _, f := range families {
			if f.GetName() != name {
				continue
			}
			for _, m := range f.GetMetric() {
				chosen := value == ""
				for _, l := range m.GetLabel() {
					chosen = chosen || l.GetValue() == value
				}
				if chosen {
					sum += m.GetCounter().GetValue()
				}
			}
		}
		return sum
	}, nil
}
