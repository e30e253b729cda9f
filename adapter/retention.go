package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/alecthomas/kingpin/v2"

	"herringbone/compactor/retention"
	"herringbone/internal/human"
)

// retentionCommands are the subcommands of herringbone retention.
type retentionCommands struct {
	commands map[string]func(context.Context, io.Writer) error // By their full names.

	connection connection
	format     string
	id         string
}

func (c *retentionCommands) register(app *kingpin.Application) {
	retention := app.Command("retention", "Show the retention settings in force, and confirm changes. Connects to a node with the compact role.")
	status := retention.Command("status", "Show the periods and size limits in force, each tenant's oldest data, the pending changes, and the samples that stay raw despite a downsampling rule.")
	status.Flag("format", "Output format: table or json.").Default("table").EnumVar(&c.format, "table", "json")
	confirm := retention.Command("confirm", "Apply one pending change now. The samples that it expires are deleted permanently. Requires the admin API.")
	confirm.Arg("id", "ID of the change, as shown by herringbone retention status.").Required().StringVar(&c.id)
	c.connection.register(status)
	c.connection.register(confirm)
	c.commands = map[string]func(context.Context, io.Writer) error{status.FullCommand(): c.status, confirm.FullCommand(): c.confirm}
}

// retentionStatus is the part of compactor.Status that is about retention.
type retentionStatus struct {
	Retention  []retention.RetentionRecord `json:"retention"`
	SizeLimits []retention.SizeRecord      `json:"size_limits"`
	History    []retention.HistoryRecord   `json:"history"`
	Pending    []retention.ChangeRecord    `json:"pending_changes"`
	Overdue    []retention.OverdueRecord   `json:"overdue"`
	Warnings   []string                    `json:"warnings,omitempty"`
}

func (c *retentionCommands) status(ctx context.Context, out io.Writer) error {
	var s retentionStatus
	if err := c.connection.call(ctx, http.MethodGet, "/api/v1/status/compactor", nil, &s); err != nil {
		return err
	}
	if c.format == "json" {
		return json.NewEncoder(out).Encode(s)
	}
	oldest := map[string]*time.Time{}
	for _, h := range s.History {
		oldest[h.Tenant] = h.Oldest
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "TENANT\tRULE\tPERIOD\tCUTOFF\tOLDEST DATA")
	for _, r := range s.Retention {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", r.Tenant, r.Rule, r.Keep, optionalTime(r.Cutoff), optionalTime(oldest[r.Tenant]))
	}
	for _, l := range s.SizeLimits {
		fmt.Fprintf(w, "\nSize limit of %s: %s, of which %s is used, including %s of files that await deletion.\n",
			tenantOrStore(l.Tenant), human.Bytes(l.LimitBytes), human.Bytes(l.UsedBytes), human.Bytes(l.GarbageBytes))
		if l.WaitsUntil != nil {
			fmt.Fprintf(w, "  The files exceed 80%% of it after an upgrade or restore, or before downsampling. Unless they shrink or you raise it, the oldest data expires at %s.\n", optionalTime(l.WaitsUntil))
		}
	}
	for _, text := range s.Warnings {
		fmt.Fprintf(w, "\nWarning: %s.\n", text)
	}
	limitWaits := slices.ContainsFunc(s.SizeLimits, func(l retention.SizeRecord) bool { return l.WaitsUntil != nil })
	if len(s.Pending) == 0 && !limitWaits {
		fmt.Fprintln(w, "\nNo changes are pending.")
	}
	toApply := "To apply now"
	for _, p := range s.Pending {
		if p.Clock { // It is listed first.
			writeClockWait(w, p)
			if !p.ClockBehind {
				toApply = "To apply after the clock's wait"
			}
			continue
		}
		if p.ExpiryHeld {
			writeExpiryHold(w, p)
			continue
		}
		applies, queries := "when you confirm it", "unchanged"
		if p.AppliesAt != nil {
			applies, queries = optionalTime(p.AppliesAt)+", unless you undo it", "already follow the new periods and limit"
		}
		fmt.Fprintf(w, "\nChange %s of %s is %s.\n  From:\t%s\n  To:\t%s\n", p.ID, tenantOrStore(p.Tenant), p.State, p.From, p.To)
		fmt.Fprintf(w, "  Expires:\t%s\n  Queries:\t%s\n", describeExpiry(p), queries)
		fmt.Fprintf(w, "  Applies:\t%s\n  %s:\t%s\n", applies, toApply, p.Confirm)
	}
	for _, o := range s.Overdue {
		fmt.Fprintf(w, "\nAbout %s of tenant %s is overdue for downsampling, and stays as it is.\n", human.Bytes(o.Bytes), o.Tenant)
		fmt.Fprintf(w, "  Days:\t%s\n  Reason:\t%s\n", strings.Join(o.Days, ", "), o.Explanation)
		if o.Remedy != "" {
			fmt.Fprintf(w, "  Remedy:\t%s\n", o.Remedy)
		}
	}
	return w.Flush()
}

func describeExpiry(p retention.ChangeRecord) string {
	switch {
	case p.ExpiresNothing:
		return "nothing expires now"
	case p.Bytes > 0:
		return fmt.Sprintf("about %s (%.0f%%), not counting any selective or downsampling rules", human.Bytes(p.Bytes), 100*p.Share)
	}
	return "not estimated; selective rules and downsampling can remove any amount, and unflushed or newly imported samples are not counted"
}

func writeExpiryHold(w io.Writer, p retention.ChangeRecord) {
	fmt.Fprintf(w, "\nExpiry of %s is held: more than retention.max_share would expire at once, and the clock may have jumped.\n", tenantOrStore(p.Tenant))
	fmt.Fprintf(w, "  From:\t%s\n  To:\t%s\n  Expires:\tabout %s (%.0f%%)\n", p.From, p.To, human.Bytes(p.Bytes), 100*p.Share)
	fmt.Fprintf(w, "  If the clock is right:\t%s\n", p.Confirm)
}

func writeClockWait(w io.Writer, p retention.ChangeRecord) {
	ends := "when this node's clock agrees with the node that runs retention"
	if p.AppliesAt != nil {
		ends = optionalTime(p.AppliesAt) + ", or when you correct the clock"
	}
	effect := "it is over a day ahead. Nothing expires by age, no other change applies, and samples are dropped only if a size limit needs space"
	if p.ClockBehind {
		effect = "it has been set back. Writes with timestamps in the future return 503"
	}
	fmt.Fprintf(w, "\nChange %s of the clock is %s: %s.\n", p.ID, p.State, effect)
	fmt.Fprintf(w, "  From:\t%s\n  To:\t%s\n  Wait ends:\t%s\n  If the clock is right:\t%s\n", p.From, p.To, ends, p.Confirm)
}

func (c *retentionCommands) confirm(ctx context.Context, out io.Writer) error {
	var s retentionStatus
	if err := c.connection.call(ctx, http.MethodGet, "/api/v1/status/compactor", nil, &s); err != nil {
		return err
	}
	var scopes []string
	next := "Garbage collection frees the space after collection.grace."
	for _, p := range s.Pending {
		if p.ID == c.id {
			scopes = append(scopes, tenantOrStore(p.Tenant))
			if p.Clock || p.ExpiryHeld {
				next = "The clock is confirmed, so expiry and downsampling resume."
			}
		}
	}
	for _, o := range s.Overdue {
		if o.ID != "" && o.ID == c.id {
			scopes = append(scopes, tenantOrStore(o.Tenant))
			next = "Compaction now replaces the raw samples with aggregates."
		}
	}
	if len(scopes) == 0 { // Older nodes would ignore the parameter and report success.
		return fmt.Errorf("no pending change has the ID %q; see herringbone retention status", c.id)
	}
	if err := c.connection.call(ctx, http.MethodPost, "/-/expire?change="+url.QueryEscape(c.id), nil, nil); err != nil {
		return err
	}
	_, err := fmt.Fprintf(out, "Applied change %s to %s. %s\n", c.id, strings.Join(scopes, ", "), next)
	return err
}

func optionalTime(t *time.Time) string {
	if t == nil {
		return "-"
	}
	return calendar(*t)
}

func tenantOrStore(tenant string) string {
	if tenant == "" {
		return "the store"
	}
	return "tenant " + tenant
}
