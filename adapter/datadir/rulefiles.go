package datadir

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"herringbone/internal/fsys"
	"herringbone/rules/spec"
)

const (
	// ruleFilesName holds the last valid set of rule files, as savedRuleFiles. It is a single file, so that a crash cannot mix two sets.
	ruleFilesName   = "rule-files.json"
	ruleFilesFormat = 1
)

type savedRuleFiles struct {
	Format int    `json:"format"`
	Tenant string `json:"tenant"`
	// Files have their original paths, which identify their groups and therefore the state of their alerts. Their text is in base64.
	Files []spec.File `json:"files"`
}

// SaveRuleFiles replaces the directory's copy of the rule files. Without files, it removes the copy.
func SaveRuleFiles(dir, tenant string, files []spec.File) error {
	if len(files) == 0 {
		return removeMarker(dir, ruleFilesName)
	}
	text, err := json.Marshal(savedRuleFiles{Format: ruleFilesFormat, Tenant: tenant, Files: files})
	if err != nil {
		return err
	}
	name := filepath.Join(dir, ruleFilesName)
	if old, err := os.ReadFile(name); err == nil && bytes.Equal(old, text) {
		return nil
	}
	return fsys.Replace(name, text)
}

// SavedRuleFiles returns the files that SaveRuleFiles has saved, if any. It never returns the rules of another tenant.
func SavedRuleFiles(dir, tenant string) ([]spec.File, error) {
	name := filepath.Join(dir, ruleFilesName)
	text, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	var saved savedRuleFiles
	switch err := json.Unmarshal(text, &saved); {
	case err != nil:
		return nil, fmt.Errorf("%s is corrupt: %w", name, err)
	case saved.Format != ruleFilesFormat:
		return nil, fmt.Errorf("%s has the unsupported format %d", name, saved.Format)
	case saved.Tenant != tenant:
		return nil, fmt.Errorf("%s has the rules of tenant %q, but rules.tenant is %q", name, saved.Tenant, tenant)
	}
	return saved.Files, nil
}
