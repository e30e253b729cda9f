package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"herringbone/adapter/access"
	"herringbone/internal/fsys"
)

// ModeFile caches the tenant mode of a shared catalog in the data directory, for starts during a catalog outage.
// It exists only while the directory uses a shared catalog, and is empty if the mode is not known yet.
const ModeFile = "tenant-mode"

// ResetModeFile discards the cached mode, and records whether the data directory uses a shared catalog.
func ResetModeFile(dir string, shared bool) error {
	if !shared {
		return errors.Join(removeMarker(dir, switchMarker), removeMarker(dir, ModeFile))
	}
	if err := fsys.Replace(filepath.Join(dir, ModeFile), nil); err != nil {
		return err
	}
	return removeMarker(dir, switchMarker)
}

// ErrNoCachedMode means that ModeFile is missing or empty. After any other error of CachedMode, the mode may be token.
var ErrNoCachedMode = errors.New("no tenant mode is cached")

// CachedMode reads what CacheMode has written.
func CachedMode(dir string) (access.Mode, error) {
	text, err := os.ReadFile(filepath.Join(dir, ModeFile))
	switch {
	case errors.Is(err, os.ErrNotExist) || err == nil && len(text) == 0:
		return access.Off, ErrNoCachedMode
	case err != nil:
		return access.Off, err
	}
	return access.ParseMode(strings.TrimSpace(string(text)))
}

// CacheMode writes the tenant mode of a shared catalog to ModeFile.
func CacheMode(dir string, m access.Mode) error {
	name, text := filepath.Join(dir, ModeFile), m.String()+"\n"
	if old, err := os.ReadFile(name); err == nil && string(old) == text {
		return nil
	}
	err := fsys.Replace(name, []byte(text))
	if err != nil {
		_ = os.Truncate(name, 0) // No mode is safer than an outdated one.
	}
	return err
}
