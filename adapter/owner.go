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
	"syscall"

	"herringbone/adapter/config"
	"herringbone/internal/fsys"
)

// offlineDir returns the data directory that a command opens directly, or "" if it opens none.
func (c *commandLine) offlineDir(command string) string {
	switch command {
	case c.fsck.FullCommand(), c.compact.FullCommand(), c.migrate.FullCommand(), c.rebuild.FullCommand(), c.claim.FullCommand(),
		c.resumeRetention.FullCommand(), c.resumeCollection.FullCommand(), c.tenants.mode.FullCommand(), c.tenants.first.FullCommand():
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
	location := ""
	if command == c.backup.restore.FullCommand() {
		location = cmp.Or(c.backup.from, cfg.Backup.To)
	}
	root, err := becomeOwner(dir, location)
	if root == nil {
		return err
	}
	trusted := !slices.ContainsFunc([]string{c.ConfigFile, c.migrateFrom}, func(file string) bool { return file != "" && !root.trusts(file) })
	if trusted {
		if err := errors.Join(keepCredentials(root, cfg, location), keepCredentials(root, source, "")); err != nil {
			return err
		}
	}
	if location != "" && (config.BackupConfig{To: location}).Directory() && (trusted || c.backup.from != "") {
		c.backup.files, c.backup.from = root, root.absolute(location)
		return nil
	}
	return root.dropRoot()
}

// credentialVariables name files that client libraries read by themselves. Their defaults in root's home directory
// stay unreadable, because they would override the node's instance role.
var credentialVariables = []string{"AWS_SHARED_CREDENTIALS_FILE", "GOOGLE_APPLICATION_CREDENTIALS", "PGPASSFILE"}

// keepCredentials keeps the credentials for the catalog, the bucket and a backup location readable. location can be "".
func keepCredentials(root *rootFiles, cfg *config.Config, location string) (err error) {
	files := []*string{&cfg.Catalog.PasswordFile, &cfg.Bucket.SecretKeyFile, &cfg.Bucket.CAFile}
	if b := cfg.Backup.Bucket; b != nil && location != "" {
		files = append(files, &b.SecretKeyFile, &b.CAFile)
	}
	for _, variable := range credentialVariables {
		name := os.Getenv(variable)
		// These files are optional, so the library decides what to do without one.
		if copied, err := root.readable(name); err == nil && copied != name {
			if err := os.Setenv(variable, copied); err != nil {
				return err
			}
		}
	}
	for _, name := range files {
		if *name, err = root.readable(*name); err != nil {
			return err
		}
	}
	return nil
}

func ownerOf(info fs.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Uid) }

// findOwner returns the file whose owner should own the files in a data directory. That is the directory or one of its
// entries. For root and a directory that does not exist yet, it is the nearest parent, which is returned as ownedDir.
func findOwner(dir string) (info fs.FileInfo, ownedDir string, err error) {
	// The node's files identify its user even if the directory belongs to root, as Kubernetes volumes do.
	for _, name := range []string{"LOCK", "catalog.db", "wal", "objects"} {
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

// isAnotherUsersBackup reports whether a local backup exists, and is neither that of uid nor a public one of root.
func isAnotherUsersBackup(location string, uid int) bool {
	info, err := os.Stat(filepath.Join(location, "_backup"))
	if location == "" || err != nil {
		return false
	}
	return ownerOf(info) != uid && (ownerOf(info) != 0 || info.Mode()&0o005 != 0o005)
}

// becomeOwner makes sure that the node can read the files that this process creates in its data directory. As root,
// it switches to the node's user. Other users are rejected. source is the backup that the command restores, or "".
// The result is nil unless the process can still read as root.
func becomeOwner(dataDir, source string) (*rootFiles, error) {
	dataDir, err := filepath.Abs(dataDir)
	if err != nil {
		return nil, err
	}
	info, dir, err := findOwner(dataDir)
	if err != nil {
		return nil, nil // The command creates the directory, or reports why it cannot open it.
	}
	uid := ownerOf(info)
	if uid == os.Geteuid() || uid == 0 {
		return nil, nil
	}
	if dir != dataDir && isAnotherUsersBackup(source, uid) {
		return nil, nil // The parent's owner is not the node's user. The restore runs as root and says so.
	}
	name, groups := lookUpUser(uid, int(info.Sys().(*syscall.Stat_t).Gid))
	if os.Geteuid() != 0 {
		return nil, fmt.Errorf("the data directory %s belongs to user %s, who could not read the files that this command creates: run it with sudo -u '%[2]s'", dir, name)
	}
	fmt.Fprintf(os.Stderr, "Running as user %s, who owns %s.\n", name, dir)
	workDir, _ := syscall.Getwd() // If it has been removed, relative paths fail when they are opened.
	// Root stays the saved user ID until rootFiles.dropRoot.
	if err := errors.Join(syscall.Setgroups(groups), syscall.Setgid(groups[0]), syscall.Setresuid(uid, uid, 0)); err != nil {
		return nil, fmt.Errorf("switch to user %s, who owns %s: %w", name, dir, err)
	}
	root := &rootFiles{FS: fsys.OS, uid: uid, workDir: workDir}
	if dir != dataDir { // Owning a parent directory does not entitle a user to root's files.
		return nil, root.dropRoot()
	}
	return root, nil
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
