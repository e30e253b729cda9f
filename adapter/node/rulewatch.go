package node

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"time"

	"herringbone/internal/work"
	"herringbone/rules"
)

// ruleFileInterval is how often rules.watch_files reads the files. It compares their contents, which works for every
// way of replacing a file, including the symlinks of a Kubernetes volume.
const ruleFileInterval = 2 * time.Second

// ruleWatch is the state of rules.watch_files. Its strings are results of digestRuleFiles.
type ruleWatch struct {
	seen    string // At the last check.
	handled string // At the last attempt to load the files.
	invalid bool   // That attempt failed.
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
// The files must be the same at two consecutive checks, and after loading. A file that is being rewritten can be absent
// or empty for a moment. Both are valid, and would discard the state of its alerts.
func (r *reloader) checkRuleFiles() {
	r.mu.Lock()
	defer r.mu.Unlock()
	n, w := r.node, &r.ruleWatch
	if !n.cfg.Rules.WatchFiles {
		return
	}
	previous := w.seen
	w.seen = digestRuleFiles(n.cfg.RuleFiles)
	if w.seen != previous || w.seen == w.handled {
		return
	}
	s, err := n.cfg.RuleSettings()
	if digestRuleFiles(n.cfg.RuleFiles) != w.seen {
		return
	}
	wasInvalid := w.invalid
	w.handled, w.invalid = w.seen, err != nil
	r.showResult()
	if err != nil {
		n.log.Error("could not reload the rule files, keeping the previous rules", "err", err)
		return
	}
	if changed := n.rules.SetFiles(s.Files); changed || wasInvalid {
		n.log.Info("rule files reloaded", "groups", len(s.Files))
	}
}

// digestRuleFiles changes with the names and contents of the matching files, and with any error in reading them.
func digestRuleFiles(patterns []string) string {
	paths, err := rules.MatchFiles(patterns)
	if err != nil {
		return err.Error()
	}
	h := sha256.New()
	for _, path := range paths {
		text, err := os.ReadFile(path)
		fmt.Fprintf(h, "%q %x %v\n", path, sha256.Sum256(text), err)
	}
	return string(h.Sum(nil))
}
