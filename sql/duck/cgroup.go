package duck

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// DuckDB reads the memory limit and the CPU quota of its control group whenever an instance is opened, whatever its settings.
// It aborts the process if such a file exists and cannot be read, so the sandbox must allow all that it may try. They are listed
// in DuckDB's src/common/cgroups.cpp.

// controlGroups names the groups that a process is in.
const controlGroups = "/proc/self/cgroup"

// pinned keeps controlGroups open: the kernel may forget an unused file of /proc,
// make it anew when it is asked for, and not know that one from the rules.
var pinned *os.File

// controlGroupFiles returns the files that DuckDB may read. Not all of them exist.
func controlGroupFiles() []string {
	pinned, _ = os.Open(controlGroups)
	if pinned == nil {
		return nil
	}
	membership, _ := io.ReadAll(pinned)
	return append(limitFiles(string(membership)), controlGroups)
}

// limitFiles returns the files with the limits of the groups in membership, which is the text of controlGroups.
func limitFiles(membership string) (paths []string) {
	for line := range strings.SplitSeq(membership, "\n") {
		// "0::/path" in version 2, "4:cpu,cpuacct:/path" in version 1.
		fields := strings.SplitN(line, ":", 3)
		if len(fields) != 3 {
			continue
		}
		// If its own group has no limit, DuckDB tries the root, which in a container is the container's group.
		add := func(hierarchy string, files ...string) {
			for _, file := range files {
				paths = append(paths, filepath.Join(hierarchy, fields[2], file), filepath.Join(hierarchy, file))
			}
		}
		controllers := strings.Split(fields[1], ",")
		if fields[1] == "" {
			add("/sys/fs/cgroup", "memory.max", "cpu.max")
		}
		if slices.Contains(controllers, "memory") {
			add("/sys/fs/cgroup/memory", "memory.limit_in_bytes")
		}
		if slices.Contains(controllers, "cpu") {
			add("/sys/fs/cgroup/cpu", "cpu.cfs_quota_us", "cpu.cfs_period_us")
		}
	}
	return paths
}
