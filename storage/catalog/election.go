package catalog

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"time"
	"unicode/utf8"

	"herringbone/storage/catalog/db"
)

// electionKept is how long an election is remembered that no candidate asks for any more.
const electionKept = 24 * time.Hour

// Candidate asks to be elected, or to stay elected.
type Candidate struct {
	Name string
	// Silence is how long the elected candidate must not have asked before this one replaces it.
	Silence time.Duration
	// Pause is the silence that resets Election.Steady.
	Pause time.Duration
	// Floor is recorded if the candidate replaces another.
	Floor int64
	// Report is recorded if the candidate is elected.
	Report Report
}

// Report is what the elected candidate shows to the others.
type Report struct {
	Outcome    string        // Of its last write.
	RetryAfter time.Duration // How long it was told to wait.
	Progress   int64         // The timestamp up to which its samples are stored.
	Interval   time.Duration // Its scrape interval, or 0 if that is unknown.
}

// Election is the state of an election after a candidate has asked.
type Election struct {
	Elected string
	Silent  time.Duration `json:"-"` // Since the elected candidate last asked.
	Report  Report        // The elected candidate's last.

	Previous string // The candidate that it has replaced, if any.
	Start    int64  // Its first Progress other than 0.
	Floor    int64  // The timestamp up to which its predecessors may have been stored.

	Steady    time.Duration // How long its writes have been stored without a pause.
	Failovers int
}

// After returns the state after a candidate has been elected, or has renewed its election.
func (e Election) After(c Candidate) Election {
	switch {
	case e.Elected == "":
		e = Election{Elected: c.Name}
	case c.Name != e.Elected:
		e = Election{Elected: c.Name, Previous: e.Elected, Floor: c.Floor, Failovers: e.Failovers + 1}
	case e.Silent >= c.Pause:
		e.Steady = 0
	case c.Report.Outcome == "": // Retries say nothing about how often it scrapes.
		e.Steady += e.Silent
	}
	c.Report.Progress = max(c.Report.Progress, e.Report.Progress)
	e.Silent, e.Report, e.Start = 0, c.Report, cmp.Or(e.Start, c.Report.Progress)
	return e
}

// Elect lets one of several candidates hold a name for as long as it keeps asking for it.
//
// A candidate is something that nodes know about, not a node. Its lease therefore expires immediately, so that it is not
// mistaken for the lease of a running node. The lease's description is the Election as JSON.
func (c *Catalog) Elect(ctx context.Context, name string, candidate Candidate) (e Election, err error) {
	if err := c.Away(); err != nil {
		return e, fmt.Errorf("elect %s: %w", name, err)
	}
	err = c.journal.Write(ctx, db.NotLogged, func(t *transaction) error {
		before, err := readElection(ctx, t, name)
		if e = before; err != nil || e.Elected != "" && e.Elected != candidate.Name && e.Silent < candidate.Silence {
			return err
		}
		e = before.After(candidate)
		about, err := json.Marshal(e)
		if err != nil {
			return err
		}
		times, err := t.ExecReturning("fence", `INSERT INTO leases (name, holder, fence, expires_at, about) VALUES (?, ?, 1, `+t.Now()+`, ?)
			ON CONFLICT (name) DO UPDATE SET holder = excluded.holder, fence = leases.fence + 1, expires_at = excluded.expires_at, about = excluded.about
			WHERE leases.holder = excluded.holder OR leases.expires_at <= `+t.Now()+` - ?`,
			electionPrefix+name, candidate.Name, string(about), candidate.Silence.Milliseconds())
		if errors.Is(err, sql.ErrNoRows) { // Another node was faster.
			e, err = readElection(ctx, t, name)
		} else if err == nil && times == 1 { // With each new name the old ones are cleared away.
			_, err = t.Exec(ctx, `DELETE FROM leases WHERE substr(name, 1, ?) = ? AND expires_at <= `+t.Now()+` - ?`,
				len(electionPrefix), electionPrefix, electionKept.Milliseconds())
		}
		return err
	})
	if err != nil {
		return Election{}, fmt.Errorf("elect %s: %w", name, err)
	}
	return e, nil
}

// readElection returns the zero value if there is no such election.
func readElection(ctx context.Context, t *transaction, name string) (e Election, err error) {
	var holder, about string
	var ago int64
	err = t.QueryRow(ctx, `SELECT holder, `+t.Now()+` - expires_at, about FROM leases WHERE name = ?`, electionPrefix+name).Scan(&holder, &ago, &about)
	if errors.Is(err, sql.ErrNoRows) {
		return e, nil
	}
	return decodeElection(holder, ago, about), err
}

func decodeElection(holder string, ago int64, about string) (e Election) {
	if json.Unmarshal([]byte(about), &e) != nil || e.Elected != holder { // Version 0.3.0 changes only the holder.
		e = Election{Elected: holder}
	}
	e.Silent = max(0, time.Duration(ago)*time.Millisecond)
	return e
}

// Elections returns the elections whose names start with a prefix, by the rest of their names.
func (c *Catalog) Elections(ctx context.Context, prefix string) (found map[string]Election, err error) {
	prefix = electionPrefix + prefix
	err = c.journal.ReadUnchecked(ctx, func(t *transaction) error {
		found = map[string]Election{}
		rows, err := t.Query(ctx, `SELECT name, holder, `+t.Now()+` - expires_at, about FROM leases WHERE substr(name, 1, ?) = ?`,
			utf8.RuneCountInString(prefix), prefix)
		if err != nil {
			return err
		}
		defer rows.Close()
		for rows.Next() {
			var name, holder, about string
			var ago int64
			if err := rows.Scan(&name, &holder, &ago, &about); err != nil {
				return err
			}
			found[name[len(prefix):]] = decodeElection(holder, ago, about)
		}
		return rows.Err()
	})
	if err != nil {
		return nil, fmt.Errorf("list elections: %w", err)
	}
	return found, nil
}

// ForgetElections removes the elections whose names start with a prefix. The next candidate to ask is elected.
func (c *Catalog) ForgetElections(ctx context.Context, prefix string) error {
	prefix = electionPrefix + prefix
	err := c.journal.Write(ctx, db.NotLogged, func(t *transaction) error {
		_, err := t.Exec(ctx, `DELETE FROM leases WHERE substr(name, 1, ?) = ?`, utf8.RuneCountInString(prefix), prefix)
		return err
	})
	if err != nil {
		return fmt.Errorf("remove elections: %w", err)
	}
	return nil
}
