package main

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// replacedFile follows symbolic links to the file that an export to name creates or replaces. It returns "" for a pipe,
// a device or a file descriptor such as /dev/stdout, which must be written directly.
func replacedFile(name string) string {
	const maxLinks = 40
	for range maxLinks {
		parent, _ := filepath.Split(name)
		if dir, _ := filepath.EvalSymlinks(parent); dir == "/dev/fd" || strings.HasPrefix(dir, "/proc/") { // Opening the file reports any error.
			return ""
		}
		if info, err := os.Lstat(name); err != nil || info.Mode().IsRegular() {
			return name
		}
		target, err := os.Readlink(name)
		if err != nil {
			return ""
		}
		if name = target; !filepath.IsAbs(target) {
			name = parent + target // filepath.Join would resolve ".." without regard to links.
		}
	}
	return ""
}

// copyPermissions gives f the group, mode and access control list of the file that it will replace, if there is one.
func copyPermissions(f *os.File, replaced string) error {
	old, err := os.Stat(replaced)
	if err != nil {
		return nil // There is nothing to copy. The rename reports any other problem.
	}
	mode := old.Mode().Perm()
	if owner, ok := old.Sys().(*syscall.Stat_t); ok && f.Chown(-1, int(owner.Gid)) != nil {
		return f.Chmod(mode &^ 0o070) // They would apply to another group.
	}
	const aclName, maxBytes = "system.posix_acl_access", 64 << 10
	acl := make([]byte, maxBytes)
	if n, err := unix.Getxattr(replaced, aclName, acl); err == nil {
		return unix.Fsetxattr(int(f.Fd()), aclName, acl[:n], 0) // It includes the mode.
	}
	_ = unix.Fremovexattr(int(f.Fd()), aclName) // f has one only if its directory has a default.
	return f.Chmod(mode)
}
