package duck

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"herringbone/internal/packagetest"
)

// Each case replaces /sys/fs/cgroup and /proc/self/cgroup in a mount namespace of its own, and opens DuckDB under Landlock.
// DuckDB aborts that process if it finds a file that the rules do not let it read.
func TestOpensUnderControlGroups(t *testing.T) {
	const noQuota, quota, limit = "max 100000", "150000 100000", "1073741824"
	for name, tt := range map[string]struct {
		membership string
		files      map[string]string
	}{
		"v2 service": {"0::/system.slice/a.service\n", map[string]string{
			"system.slice/a.service/cpu.max": quota, "system.slice/a.service/memory.max": limit,
		}},
		"v2 container": {"0::/\n", map[string]string{"cpu.max": quota, "memory.max": limit}},
		"v2 service without limits in a container": {"0::/a.service\n", map[string]string{
			"a.service/cpu.max": noQuota, "a.service/memory.max": "max", "cpu.max": quota, "memory.max": limit,
		}},
		"v2 without controllers": {"0::/a.service\n", nil},
		"v1 service without a quota": {"5:memory:/a\n4:cpu,cpuacct:/a\n0::/a\n", map[string]string{
			"cpu/a/cpu.cfs_quota_us": "-1", "cpu/a/cpu.cfs_period_us": "100000", "memory/a/memory.limit_in_bytes": limit,
			"cpu/cpu.cfs_quota_us": "-1", "cpu/cpu.cfs_period_us": "100000",
		}},
		"v1 container": {"5:memory:/docker/a\n4:cpu,cpuacct:/docker/a\n", map[string]string{
			"cpu/cpu.cfs_quota_us": "150000", "cpu/cpu.cfs_period_us": "100000", "memory/memory.limit_in_bytes": limit,
		}},
	} {
		t.Run(name, func(t *testing.T) {
			if !packagetest.InChild(t, inMountNamespace) {
				return
			}
			simulateControlGroups(t, tt.membership, tt.files)
			if err := restrictFiles(os.TempDir(), os.TempDir()); err != nil {
				t.Fatal(err)
			}
			if _, err := os.ReadFile("/sys/fs/cgroup/cgroup.procs"); !os.IsPermission(err) {
				t.Errorf("reading another file of the control group: got %v, want a permission error", err)
			}
			if got := rows(t, open(t, Options{MemoryBytes: 64 << 20}), "SELECT 1"); len(got) != 1 {
				t.Errorf("got %v, want one row", got)
			}
		})
	}
}

func inMountNamespace(cmd *exec.Cmd) {
	cmd.SysProcAttr.Cloneflags = syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS
	cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
	cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
}

func simulateControlGroups(t *testing.T, membership string, files map[string]string) {
	t.Helper()
	const root = "/sys/fs/cgroup"
	if err := syscall.Mount("tmpfs", root, "tmpfs", 0, ""); err != nil {
		t.Fatalf("mount %s: %v", root, err)
	}
	write := func(name, text string) {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for name, text := range files {
		write(name, text+"\n")
	}
	write("cgroup.procs", "1\n")
	write("membership", membership)
	if err := syscall.Mount(root+"/membership", controlGroups, "", syscall.MS_BIND, ""); err != nil {
		t.Fatalf("replace %s: %v", controlGroups, err)
	}
}
