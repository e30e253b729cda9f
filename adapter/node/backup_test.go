package node

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"herringbone/adapter/config"
)

func TestVanishedBackupDirectoryIsNotCreatedAgain(t *testing.T) {
	var cfg config.Config
	cfg.Backup.To = filepath.Join(t.TempDir(), "backup")
	open := backupOpener(t.Context(), cfg, "")
	if _, _, err := open(); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(cfg.Backup.To); err != nil {
		t.Fatal(err)
	}
	if _, _, err := open(); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("without the directory: %v", err)
	}
	if err := os.Mkdir(cfg.Backup.To, 0o700); err != nil {
		t.Fatal(err)
	}
	if _, _, err := open(); err != nil {
		t.Errorf("with a new directory: %v", err)
	}
}
