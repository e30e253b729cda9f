package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"herringbone/adapter/config"
	"herringbone/storage/backup"
	"herringbone/storage/fsys"
)

// offlineDir returns the data directory that a command opens directly, or "" if it opens none.
func (c *commandLine) offlineDir(command string) string {
	switch command {
	case c.fsck.FullCommand(), c.compact.FullCommand(), c.migrate.FullCommand(), c.rebuild.FullCommand(), c.claim.FullCommand(),
		c.resumeRetention.FullCommand(), c.tenants.mode.FullCommand(), c.tenants.first.FullCommand():
		return c.DataDir
	case c.backup.restore.FullCommand():
		if len(c.backup.match) == 0 && c.backup.tenant == "" {
			return cmp.Or(c.backup.to, c.DataDir)
		}
	}
	return ""
}

// switchUser makes a command run as the owner of the data directory that it opens, if any. Files that only root can read
// stay readable if root named them. A configuration file that the owner can change does not count, because it could name
// any file. source is the configuration that migrate-storage copies from.
func (c *commandLine) switchUser(command string, cfg, source *config.Config) error {
	dir := c.offlineDir(command)
	if dir == "" {
		return nil
	}
	// The node's files identify its user even if the directory belongs to root, as Kubernetes volumes do.
	root, err := becomeOwner(dir, "LOCK", "catalog.db", "wal", "objects")
	if root == nil {
		return err
	}
	trusted := !slices.ContainsFunc([]string{c.ConfigFile, c.migrateFrom}, func(file string) bool { return file != "" && !root.trusts(file) })
	location := ""
	if command == c.backup.restore.FullCommand() {
		location = cmp.Or(c.backup.from, cfg.Backup.To)
	}
	if trusted {
		if err := errors.Join(keepCredentials(root, cfg, location), keepCredentials(root, source, "")); err != nil {
			return err
		}
	}
	if location != "" && (config.BackupConfig{To: location}).Directory() && (trusted || c.backup.from != "") {
		c.backup.files = root
		return nil
	}
	return root.dropRoot()
}

// credentialFiles lists the files that client libraries read by themselves. The default is in the home directory.
var credentialFiles = []struct{ scheme, variable, byDefault string }{
	{"s3://", "AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials"},
	{"gs://", "GOOGLE_APPLICATION_CREDENTIALS", ".config/gcloud/application_default_credentials.json"},
	{"postgres", "PGPASSFILE", ".pgpass"},
}

// keepCredentials keeps the credentials for the catalog, the bucket and a backup location readable. location can be "".
func keepCredentials(root *rootFiles, cfg *config.Config, location string) error {
	files := []*string{&cfg.Catalog.PasswordFile, &cfg.Bucket.SecretKeyFile, &cfg.Bucket.CAFile}
	if b := cfg.Backup.Bucket; b != nil && location != "" {
		files = append(files, &b.SecretKeyFile, &b.CAFile)
	}
	urls := []string{string(cfg.Catalog.URL), cfg.Bucket.URL, location}
	for _, f := range credentialFiles {
		if !slices.ContainsFunc(urls, func(url string) bool { return strings.HasPrefix(url, f.scheme) }) {
			continue
		}
		name := cmp.Or(os.Getenv(f.variable), filepath.Join(os.Getenv("HOME"), f.byDefault))
		// These files are optional, so the library decides what to do without one.
		if copied, err := root.readable(name); err == nil && copied != name {
			if err := os.Setenv(f.variable, copied); err != nil {
				return err
			}
		}
	}
	return keepReadable(root, files...)
}

// keepReadable replaces the names of files that only root can read.
func keepReadable(root *rootFiles, names ...*string) (err error) {
	for _, name := range names {
		if *name, err = root.readable(*name); err != nil {
			return err
		}
	}
	return nil
}

// becomeBackupOwner makes sure that the owner of a backup directory can read the files that this process adds to it.
func (b *backupCommands) becomeBackupOwner(dir string) error {
	if os.Geteuid() == 0 && backup.CheckUser(dir) != nil {
		root, err := becomeOwner(dir, "_backup")
		if root != nil {
			err = errors.Join(keepReadable(root, &b.node.tokenFile, &b.node.passwordFile, &b.node.caFile, &b.node.certFile, &b.node.keyFile), root.dropRoot())
		}
		if err != nil {
			return err
		}
	}
	return backup.CheckUser(dir)
}

func ownerOf(info fs.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Uid) }

// findOwner returns the file whose owner should own the files in a directory. That is the first of the entries that exists,
// or the directory. For root and a directory that does not exist yet, it is the nearest parent, which is returned as ownedDir.
func findOwner(dir string, entries []string) (info fs.FileInfo, ownedDir string, err error) {
	for _, name := range entries {
		// A user's link counts as that user's file, wherever it points.
		if info, err = os.Lstat(filepath.Join(dir, name)); err == nil && ownerOf(info) == 0 {
			info, err = os.Stat(filepath.Join(dir, name))
		}
		if err == nil {
			return info, dir, nil
		}
	}
	if os.Geteuid() == 0 || errors.Is(err, fs.ErrPermission) {
		info, err = os.Stat(dir)
	}
	for os.Geteuid() == 0 && errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
		info, err = os.Stat(dir)
	}
	return info, dir, err
}

// becomeOwner makes sure that the owner of a directory can read the files that this process creates in it. As root, it switches
// to that user. Other users are rejected. entries are the files that identify the owner. The result is nil unless it has switched.
func becomeOwner(target string, entries ...string) (*rootFiles, error) {
	target, err := filepath.Abs(target)
	if err != nil {
		return nil, err
	}
	info, dir, _ := findOwner(target, entries) // Without an owner, the command creates the directory or reports why it cannot.
	if info == nil || ownerOf(info) == os.Geteuid() || ownerOf(info) == 0 {
		return nil, nil
	}
	uid := ownerOf(info)
	name, groups := lookUpUser(uid, int(info.Sys().(*syscall.Stat_t).Gid))
	if os.Geteuid() != 0 {
		return nil, fmt.Errorf("the data directory %s belongs to user %s, who could not read the files that this command creates: run it with sudo -u '%[2]s'", dir, name)
	}
	fmt.Fprintf(os.Stderr, "Running as user %s, who owns %s.\n", name, dir)
	// Root stays the saved user ID until rootFiles.dropRoot.
	if err := errors.Join(syscall.Setgroups(groups), syscall.Setgid(groups[0]), syscall.Setresuid(uid, uid, 0)); err != nil {
		return nil, fmt.Errorf("switch to user %s, who owns %s: %w", name, dir, err)
	}
	return &rootFiles{FS: fsys.OS, uid: uid}, nil
}

// lookUpUser returns a user's name as sudo expects it, and gid followed by the user's groups.
func lookUpUser(uid, gid int) (name string, groups []int) {
	groups = []int{gid}
	u, err := user.LookupId(strconv.Itoa(uid))
	if err != nil {
		return "#" + strconv.Itoa(uid), groups
	}
	ids, _ := u.GroupIds() // Without them, the command reports any file that it cannot read.
	for _, id := range ids {
		if n, err := strconv.Atoi(id); err == nil {
			groups = append(groups, n)
		}
	}
	return u.Username, groups
}
