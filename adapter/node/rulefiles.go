package node

import (
	"log/slog"
	"net/http"
	"slices"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
	"herringbone/internal/human"
	"herringbone/internal/instrument"
	"herringbone/rules/spec"
	"herringbone/storage/series"
)

// With rules.watch_files, a running node tolerates invalid rule files, so a reload and its next start must too. It saves each
// valid set of files in the data directory, and falls back to that copy. A set is used completely or not at all, because
// rules read the results of rules in other files.

// maxRuleErrorBytes limits the error in API responses. The server log has all of it.
const maxRuleErrorBytes = 4 << 10

// The values of ruleFileProblem.State.
const (
	ruleFilesStale   = "stale"   // The last valid set is in effect.
	ruleFilesMissing = "missing" // The node has no rules from files.
)

// ruleFileProblem says why the rule files are not in effect. It is immutable.
type ruleFileProblem struct {
	State  string `json:"state"`
	Error  string `json:"error"`
	tenant series.Tenant
}

// ruleFiles tracks which set of rule files is in effect.
type ruleFiles struct {
	dir     string
	log     *slog.Logger
	problem atomic.Pointer[ruleFileProblem] // nil while the files are valid.

	// Once the node is open, reloader.mu guards the rest.
	current config.RuleSet
	unsaved bool // The data directory could not be updated.
}

func newRuleFiles(dir string, evaluates bool, reg prometheus.Registerer, log *slog.Logger) *ruleFiles {
	f := &ruleFiles{dir: dir, log: log}
	instrument.New(reg, "herringbone_config_").GaugeFunc("rule_files_missing", "Whether this node evaluates rules, but has none from files because a rule file is invalid and there are no earlier rules to fall back on.", func() float64 {
		if p := f.problem.Load(); evaluates && p != nil && p.State == ruleFilesMissing {
			return 1
		}
		return 0
	})
	return f
}

// ruleChoice is the set of rule files to run with.
type ruleChoice struct {
	config.RuleSet
	invalid error // If not nil, why RuleSet is the last valid set instead of the files as they are now.
}

// choose reads the rule files for a start or a reload, and falls back to lastValid. It fails only without rules.watch_files.
func (f *ruleFiles) choose(c config.Config, lastValid []spec.File) (ruleChoice, error) {
	set, invalid := c.LoadRuleFiles(lastValid)
	if invalid == nil || !c.Rules.WatchFiles {
		return ruleChoice{RuleSet: set}, invalid
	}
	set, err := c.ParseRuleFiles(lastValid) // This fails if they use a feature that has been disabled since.
	if err != nil {
		f.log.Warn("cannot use the last valid rule files", "err", err)
		set.Files = lastValid // They still show which directories must exist.
	}
	return ruleChoice{RuleSet: set, invalid: invalid}, nil
}

// use records that a choice is in effect.
func (f *ruleFiles) use(c config.Config, choice ruleChoice) {
	if choice.invalid == nil {
		f.accept(c, choice.RuleSet)
		return
	}
	f.current = choice.RuleSet
	if len(choice.Files) > 0 { // There is no copy yet if a reload has just enabled rules.watch_files.
		f.save(c)
	}
	f.reject(c, choice.invalid)
}

// loadAtStart returns the groups to start with.
func (f *ruleFiles) loadAtStart(c config.Config) ([]*spec.Group, error) {
	saved, unusable := datadir.SavedRuleFiles(f.dir, c.Rules.Tenant)
	choice, err := f.choose(c, saved)
	if err != nil {
		return nil, err
	}
	if choice.invalid != nil && unusable != nil {
		f.log.Warn("cannot use the last valid rule files", "err", unusable)
	}
	f.use(c, choice)
	return choice.Groups, nil
}

// chooseForReload is choose for a running node. As at a start, one tenant's rules never run for another.
func (f *ruleFiles) chooseForReload(before, c config.Config) (ruleChoice, error) {
	if c.Rules.Tenant != before.Rules.Tenant {
		saved, _ := datadir.SavedRuleFiles(f.dir, c.Rules.Tenant) // There is a copy only if this undoes a change of the tenant.
		return f.choose(c, saved)
	}
	return f.choose(c, f.current.Files)
}

// accept records that a valid set is in effect.
func (f *ruleFiles) accept(c config.Config, set config.RuleSet) {
	logged := spec.IgnoredSettings(f.current.Groups...)
	for _, warning := range spec.IgnoredSettings(set.Groups...) {
		if !slices.Contains(logged, warning) {
			f.log.Warn(warning)
		}
	}
	f.current = set
	f.save(c)
	f.problem.Store(nil)
}

// reject records that the files are invalid, and that the current set stays in effect.
func (f *ruleFiles) reject(c config.Config, err error) {
	p := ruleFileProblem{State: ruleFilesStale, Error: human.Truncate(err.Error(), maxRuleErrorBytes), tenant: series.Tenant(c.Rules.Tenant)}
	message := "could not reload the rule files, keeping the previous rules"
	if len(f.current.Groups) == 0 {
		p.State = ruleFilesMissing
		message = "could not load the rule files, running without them until they are corrected"
	}
	if previous := f.problem.Swap(&p); previous == nil || *previous != p {
		f.log.Error(message, "err", err)
	}
}

// save updates the copy in the data directory. A failure, such as a full disk, must not keep valid rules from running.
func (f *ruleFiles) save(c config.Config) {
	files := f.current.Files
	if !c.Rules.WatchFiles { // A copy would be out of date by the time the setting is enabled again.
		files = nil
	}
	err := datadir.SaveRuleFiles(f.dir, c.Rules.Tenant, files)
	if err != nil && !f.unsaved {
		f.log.Warn("could not update the copy of the rule files in the data directory, retrying", "err", err)
	}
	f.unsaved = err != nil
}

// problemFor returns the current problem if the caller may read the rules, which its error quotes.
func (f *ruleFiles) problemFor(r *http.Request) *ruleFileProblem {
	p := f.problem.Load()
	if p == nil || r.Method != http.MethodGet { // A POST has only shown the write permission.
		return nil
	}
	tenants, filter, err := access.Scope(r)
	if err != nil || len(filter.Selectors()) > 0 {
		return nil
	}
	if access.IsOperator(r.Context()) || slices.Contains(tenants, p.tenant) {
		return p
	}
	return nil
}
