package transfer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"herringbone/rules"
	"herringbone/rules/spec"
)

// Backfill has a node compute the history of recording rules. Rules are computed one after the other over the whole
// range, so each rule can use the results of those before it.
type Backfill struct {
	Node       *Node
	Rules      []BackfillRule
	MinT, MaxT int64
	// ProgressFile, unless empty, lets an interrupted run continue. It is removed after a complete run.
	ProgressFile string
	// Warnings is set by Run: the latest PromQL warnings of each rule, by its position in Rules.
	Warnings [][]string

	done, total atomic.Int64
}

// BackfillRule is a recording rule, as its group and its index in the group.
type BackfillRule struct {
	Group *spec.Group
	Index int
}

// BackfillProgress says where a backfill continues.
type BackfillProgress struct {
	Rule    int   `json:"rule"`
	Next    int64 `json:"next"`
	MaxT    int64 `json:"end"` // Of the first run, because the end may have been given as "now".
	Samples int64 `json:"samples"`
	Resumed bool  `json:"-"`
}

// Progress returns how much of the work is done. It may be called while Run is running.
func (b *Backfill) Progress() (done, total int64) { return b.done.Load(), b.total.Load() }

// Run computes what remains to be computed.
func (b *Backfill) Run(ctx context.Context) (BackfillProgress, error) {
	p := BackfillProgress{Next: b.MinT, MaxT: b.MaxT}
	if text, err := os.ReadFile(b.ProgressFile); err == nil {
		if err := json.Unmarshal(text, &p); err != nil || p.Rule < 0 {
			return p, fmt.Errorf("the progress file %s is corrupt: delete it to start over", b.ProgressFile)
		}
		p.Resumed = true
	} else if !errors.Is(err, fs.ErrNotExist) {
		return p, err
	}
	b.Warnings = make([][]string, len(b.Rules))
	length := (p.MaxT-b.MinT)/1000 + 1
	b.total.Store(int64(len(b.Rules)) * length)
	for steps := rules.MaxBackfillSteps; p.Rule < len(b.Rules); {
		rule := b.Rules[p.Rule]
		res, err := b.request(ctx, rule, p, steps)
		if response, ok := errors.AsType[*responseError](err); ok && response.status == http.StatusUnprocessableEntity && steps > 1 {
			steps /= 2 // The query may have exceeded a limit.
			continue
		}
		if err != nil {
			return p, fmt.Errorf("rule %q, from %s: %w", rule.Group.Rules[rule.Index].Record, time.UnixMilli(p.Next).UTC().Format(time.RFC3339), err)
		}
		if len(res.Warnings) > 0 {
			b.Warnings[p.Rule] = res.Warnings
		}
		if p.Next, p.Samples = res.Next, p.Samples+int64(res.Samples); p.Next > p.MaxT {
			p.Rule, p.Next, steps = p.Rule+1, b.MinT, rules.MaxBackfillSteps
		}
		b.done.Store(int64(p.Rule)*length + (p.Next-b.MinT)/1000)
		if err := b.save(p); err != nil {
			return p, fmt.Errorf("save the progress: %w", err)
		}
	}
	if b.ProgressFile == "" {
		return p, nil
	}
	return p, os.Remove(b.ProgressFile)
}

func (b *Backfill) request(ctx context.Context, rule BackfillRule, p BackfillProgress, steps int) (rules.Backfilled, error) {
	var body struct{ Data rules.Backfilled }
	res, err := b.Node.send(ctx, request{
		method: http.MethodPost, path: rules.BackfillPath, body: []byte(rule.Group.Definition()), header: map[string]string{"Content-Type": "application/yaml"},
		query: url.Values{
			"file": {rule.Group.Namespace}, "rule": {strconv.Itoa(rule.Index)}, "steps": {strconv.Itoa(steps)},
			"start": {strconv.FormatInt(p.Next, 10)}, "end": {strconv.FormatInt(p.MaxT, 10)},
		},
	})
	if err != nil {
		return body.Data, err
	}
	defer res.Body.Close()
	if err := json.NewDecoder(res.Body).Decode(&body); err != nil || body.Data.Next <= p.Next {
		return body.Data, fmt.Errorf("%s did not return the result of a backfill", b.Node)
	}
	return body.Data, nil
}

func (b *Backfill) save(p BackfillProgress) error {
	text, err := json.Marshal(p)
	if err != nil || b.ProgressFile == "" {
		return err
	}
	if err := os.WriteFile(b.ProgressFile+".tmp", text, 0o600); err != nil {
		return err
	}
	return os.Rename(b.ProgressFile+".tmp", b.ProgressFile)
}
