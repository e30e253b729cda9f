package node

import (
	"context"
	"crypto/sha256"
	"fmt"
	"time"

	"herringbone/adapter/config"
	"herringbone/internal/work"
	"herringbone/rules/spec"
)

// ruleFileInterval is how often rules.watch_files reads the files. It compares their contents, which works for every
// way of replacing a file, including the symlinks of a Kubernetes volume.
const ruleFileInterval = 2 * time.Second

// ruleWatch is the state of rules.watch_files. Its strings are results of digestRuleFiles.
type ruleWatch struct {
	seen    string // At the last check.
	handled string // At the last attempt to load the files.
}

// watchRuleFiles runs until ctx ends, even if rules.watch_files is off, because a reload can turn it on.
func (r *reloader) watchRuleFiles(ctx context.Context) error {
	for work.Sleep(ctx, ruleFileInterval) == nil {
		r.checkRuleFiles()
	}
	return nil
}

// checkRuleFiles loads changed rule files with the configuration that is in effect.
//
// The files must be the same at two consecutive checks. A file that is being rewritten can be absent
// or empty for a moment. Both are valid, and would discard the state of its alerts.
func (r *reloader) checkRuleFiles() {
	r.mu.Lock()
	defer r.mu.Unlock()
	n, w := r.node, &r.ruleWatch
	if n.ruleFiles.unsaved {
		n.ruleFiles.save(n.cfg)
	}
	if !n.cfg.Rules.WatchFiles {
		return
	}
	files, err := n.cfg.ReadRuleFiles(n.ruleFiles.current.Files)
	previous := w.seen
	w.seen = digestRuleFiles(files, err)
	if w.seen != previous || w.seen == w.handled {
		return
	}
	w.handled = w.seen
	defer r.showResult()
	var set config.RuleSet
	if err == nil {
		set, err = n.cfg.ParseRuleFiles(files)
	}
	if err != nil {
		n.ruleFiles.reject(n.cfg, err)
		return
	}
	wasInvalid := n.ruleFiles.problem.Load() != nil
	n.ruleFiles.accept(n.cfg, set)
	if changed := n.rules.SetFiles(set.Groups); changed || wasInvalid {
		n.log.Info("rule files reloaded", "groups", len(set.Groups))
	}
}

// digestRuleFiles identifies a result of ReadRuleFiles.
func digestRuleFiles(files []spec.File, err error) string {
	if err != nil {
		return err.Error()
	}
	h := sha256.New()
	for _, f := range files {
		fmt.Fprintf(h, "%q %x\n", f.Path, sha256.Sum256(f.Text))
	}
	return string(h.Sum(nil))
}
