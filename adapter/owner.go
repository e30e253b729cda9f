package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"

	"herringbone/adapter/config"
)

// offlineDir returns the data directory that a command opens directly, or "" if it opens none. For a restore, it also
// returns the location of the backup.
func (c *commandLine) offlineDir(command string, cfg config.Config) (dir, source string) {
	switch command {
	case c.fsck.FullCommand(), c.compact.FullCommand(), c.migrate.FullCommand(), c.rebuild.FullCommand(), c.claim.FullCommand(),
		c.resumeRetention.FullCommand(), c.tenants.mode.FullCommand(), c.tenants.first.FullCommand():
		return c.DataDir, ""
	case c.backup.restore.FullCommand():
		if len(c.backup.match) == 0 && c.backup.tenant == "" {
			return cmp.Or(c.backup.to, c.DataDir), cmp.Or(c.backup.from, cfg.Backup.To)
		}
	}
	return "", ""
}

// findOwner returns the file whose owner should own the files in a data directory. That is the directory or one of its
// entries. For root and a directory that does not exist yet, it is the nearest parent, which is returned as ownedDir.
func findOwner(dir string) (info fs.FileInfo, ownedDir string, err error) {
	// The node's files identify its user even if the directory belongs to root, as Kubernetes volumes do.
	for _, name := range []string{"LOCK", "catalog.db", "wal", "objects"} {
		if info, err = os.Stat(filepath.Join(dir, name)); err == nil {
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

// belongsToAnotherUser reports whether a local file exists and belongs to neither uid nor root.
func belongsToAnotherUser(name string, uid int) bool {
	info, err := os.Stat(name)
	if err != nil {
		return false
	}
	owner := int(info.Sys().(*syscall.Stat_t).Uid)
	return owner != uid && owner != 0
}

// becomeOwner makes sure that the node can read the files that this process creates in its data directory. As root,
// it switches to the node's user. Other users are rejected. source is the backup that the command restores, or "".
func becomeOwner(dataDir, source string, stderr io.Writer) error {
	dataDir, err := filepath.Abs(dataDir)
	if err != nil {
		return err
	}
	info, dir, err := findOwner(dataDir)
	if err != nil {
		return nil // The command creates the directory, or reports why it cannot open it.
	}
	stat := info.Sys().(*syscall.Stat_t)
	uid := int(stat.Uid)
	if uid == os.Geteuid() || uid == 0 {
		return nil
	}
	if dir != dataDir && belongsToAnotherUser(source, uid) {
		return nil // The parent's owner is not the node's user. The restore runs as root and says so.
	}
	name, groups := lookUpUser(uid, int(stat.Gid))
	if os.Geteuid() != 0 {
		return fmt.Errorf("the data directory %s belongs to user %s, who could not read the files that this command creates: run it with sudo -u '%[2]s'", dir, name)
	}
	fmt.Fprintf(stderr, "Running as user %s, who owns %s.\n", name, dir)
	if err := errors.Join(syscall.Setgroups(groups), syscall.Setgid(groups[0]), syscall.Setuid(uid)); err != nil {
		return fmt.Errorf("switch to user %s, who owns %s: %w", name, dir, err)
	}
	return nil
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
