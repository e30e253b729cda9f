package catalog

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"herringbone/internal/rowsum"
	"herringbone/storage/catalog/db"
	"herringbone/storage/series"
	"herringbone/storage/usage"
)

// UsageDays is for how many days it is known what tenants have used: long enough to make the bill of a month.
const UsageDays = 45

// The parts of a day's usage that no single node has: see AddUsage.
const (
	usageOfFlushes = "flushes" // Samples, added by Edit.Usage.
	usageOfFiles   = "files"   // See SetUsage.
	usageOfDeleted = "deleted" // A deleted tenant's usage. It is also the prefix of what nodes add after the deletion.
)

// usageRow is one part of what a tenant has used on a day.
type usageRow struct {
	usage.Day
	part, token string
}

const usageColumns = `day, tenant, part, token, value, checksum`

func (r *usageRow) values() ([]any, error) {
	value, err := json.Marshal(&r.Day)
	if err != nil {
		return nil, fmt.Errorf("encode usage: %w", err)
	}
	return []any{r.Day.Day, string(r.Tenant), r.part, r.token, string(value), r.checksum(string(value))}, nil
}

func (r *usageRow) checksum(value string) int64 {
	c := rowsum.New()
	c.Numbers(r.Day.Day)
	c.Text(string(r.Tenant), r.part, r.token, value)
	return int64(c.Sum())
}

// eachUsage visits rows. Of one that is damaged only Incomplete is left: what is added to it later must not fail.
func eachUsage(ctx context.Context, t *transaction, visit func(*usageRow), where string, args ...any) error {
	return eachUsageIn(ctx, t, usage.ByMetric, visit, where, args...)
}

// eachUsageIn is eachUsage in the given detail. Rows without their metrics must not be written back.
func eachUsageIn(ctx context.Context, t *transaction, detail usage.Detail, visit func(*usageRow), where string, args ...any) error {
	return t.Each(ctx, "usage", func(row db.Scanner) error {
		var r usageRow
		var tenant, value string
		var sum int64
		if err := row.Scan(&r.Day.Day, &tenant, &r.part, &r.token, &value, &sum); err != nil {
			return fmt.Errorf("read usage: %w", err)
		}
		r.Tenant = series.Tenant(interned(tenant))
		if r.checksum(value) != sum || r.Decode([]byte(value), detail) != nil {
			r.Day = usage.Day{Tenant: r.Tenant, Day: r.Day.Day, Incomplete: true}
		}
		visit(&r)
		return nil
	}, `SELECT `+usageColumns+` FROM usage `+where, args...)
}

// addUsage adds to a part of several days, but not to rows that were written with the same token already.
func addUsage(ctx context.Context, t *transaction, part, token string, list []usage.Day) error {
	byDay := map[int64][]*usage.Day{}
	for i := range list {
		byDay[list[i].Day] = append(byDay[list[i].Day], &list[i])
	}
	for day, list := range byDay {
		for page := range slices.Chunk(list, db.RowsAtOnce) {
			if err := addUsageOf(ctx, t, part, token, day, page); err != nil {
				return err
			}
		}
	}
	return nil
}

func addUsageOf(ctx context.Context, t *transaction, part, token string, day int64, list []*usage.Day) error {
	rows, args := map[series.Tenant]*usageRow{}, []any{day, part}
	for _, d := range list {
		args = append(args, string(d.Tenant))
	}
	err := eachUsage(ctx, t, func(r *usageRow) { rows[r.Tenant] = r }, `WHERE day = ? AND part = ? AND tenant IN (`+db.Placeholders(len(list))+`)`, args...)
	if err != nil {
		return err
	}
	var changed []*usageRow
	for _, d := range list {
		r := rows[d.Tenant]
		if r == nil {
			r = &usageRow{Day: usage.Day{Tenant: d.Tenant, Day: day}}
		}
		if r.token == token {
			continue
		}
		r.part, r.token = part, token
		r.Add(d)
		changed = append(changed, r)
	}
	return writeUsage(ctx, t, changed)
}

func writeUsage(ctx context.Context, t *transaction, rows []*usageRow) error {
	values := make([][]any, len(rows))
	for i, r := range rows {
		var err error
		if values[i], err = r.values(); err != nil {
			return err
		}
	}
	err := t.Insert(ctx, db.Insertion{
		Into: `usage (` + usageColumns + `)`, Rows: len(rows), Row: func(i int) []any { return values[i] },
		Then: `ON CONFLICT (day, tenant, part) DO UPDATE SET token = excluded.token, value = excluded.value, checksum = excluded.checksum`,
	})
	if err != nil {
		return fmt.Errorf("write usage: %w", err)
	}
	return nil
}

// AddUsage adds what a node has counted. Of two calls with one token, which is another one for each list, one has an
// effect: who does not know how the first ended repeats it.
func (c *Catalog) AddUsage(ctx context.Context, node, token string, list []usage.Day) error {
	var current, deleted []usage.Day
	for _, d := range list {
		if d.Deleted {
			deleted = append(deleted, d)
		} else {
			current = append(current, d)
		}
	}
	err := c.journal.WriteInOrder(ctx, fenced(ctx, func(t *transaction) error {
		if err := addUsage(ctx, t, "node/"+node, token, current); err != nil {
			return err
		}
		return addUsage(ctx, t, usageOfDeleted+"/node/"+node, token, deleted)
	}))
	if err != nil {
		return fmt.Errorf("save tenant usage: %w", err)
	}
	return nil
}

// RetiredUsage is the usage of deleted tenants on one day. A tenant's entry changes when the tenant is erased.
type RetiredUsage struct {
	day int64
	of  map[series.Tenant]usage.Figures
}

func readRetiredUsage(ctx context.Context, t *transaction, day int64) (RetiredUsage, error) {
	retired := RetiredUsage{day, map[series.Tenant]usage.Figures{}}
	err := eachUsage(ctx, t, func(r *usageRow) { retired.of[r.Tenant] = r.All }, `WHERE day = ? AND part = ?`, day, usageOfDeleted)
	return retired, err
}

// RetiredUsage is called before the series of a day are counted for SetUsage.
func (c *Catalog) RetiredUsage(ctx context.Context, day int64) (retired RetiredUsage, err error) {
	err = c.journal.ReadUnchecked(ctx, func(t *transaction) (err error) {
		retired, err = readRetiredUsage(ctx, t, day)
		return err
	})
	if err != nil {
		return retired, fmt.Errorf("read tenant usage: %w", err)
	}
	return retired, nil
}

// SetUsage replaces what files tell of a day, and forgets days before the first one that is kept. It skips tenants that were
// erased after before was read, because the name's next owner would see their metric names.
func (c *Catalog) SetUsage(ctx context.Context, before RetiredUsage, list []usage.Day, first int64) error {
	err := c.journal.WriteInOrder(ctx, fenced(ctx, func(t *transaction) error {
		if _, err := t.Exec(ctx, `DELETE FROM usage WHERE day < ?`, first); err != nil {
			return fmt.Errorf("delete old usage records: %w", err)
		}
		now, err := readRetiredUsage(ctx, t, before.day)
		if err != nil {
			return err
		}
		var rows []*usageRow
		for _, d := range list {
			if now.of[d.Tenant] == before.of[d.Tenant] {
				rows = append(rows, &usageRow{Day: d, part: usageOfFiles})
			}
		}
		return writeUsage(ctx, t, rows)
	}))
	if err != nil {
		return fmt.Errorf("save tenant storage usage: %w", err)
	}
	return nil
}

// UsageSelection is the part of a day's usage to read. The zero value is all that existing tenants have used.
type UsageSelection struct {
	Tenants []series.Tenant // nil means all.
	// WithDeleted includes usage from before a tenant was deleted. It is for administrators only.
	WithDeleted bool
	Detail      usage.Detail
}

// Usage returns what tenants have used on a day, by tenant. It has the samples of segments of the log of a node up to
// and including flushed.
func (c *Catalog) Usage(ctx context.Context, s UsageSelection, day int64, log string) (list []usage.Day, flushed uint64, err error) {
	where, args := `WHERE day = ?`, []any{day}
	if s.Tenants != nil {
		where += ` AND tenant IN (` + db.Placeholders(len(s.Tenants)) + `)`
		for _, t := range s.Tenants {
			args = append(args, string(t))
		}
	}
	err = c.journal.ReadUnchecked(ctx, func(t *transaction) (err error) {
		list = nil
		if flushed, err = readPosition(ctx, t, log); err != nil {
			return err
		}
		return eachUsageIn(ctx, t, s.Detail, func(r *usageRow) {
			if r.ofDeletedTenant() && !s.WithDeleted {
				return
			}
			if n := len(list); n == 0 || list[n-1].Tenant != r.Tenant {
				list = append(list, usage.Day{Tenant: r.Tenant, Day: day})
			}
			list[len(list)-1].Add(&r.Day)
		}, where+` ORDER BY tenant, part`, args...)
	})
	if err != nil {
		return nil, 0, fmt.Errorf("read tenant usage: %w", err)
	}
	return list, flushed, nil
}
