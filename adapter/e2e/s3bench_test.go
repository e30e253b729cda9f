package e2e

import (
	"regexp"
	"testing"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// TestBenchShared runs herringbone bench shared at a small size: both sides give the same
// answers, and each part has its figures.
func TestBenchShared(t *testing.T) {
	tier.In(t, tier.Release)
	t.Parallel()
	out, err := benchCommand(t, "shared", "--series=100", "--duration=24h", "--steady=1h", "--files=1100",
		"--versitygw="+storagetest.Binary(t), "--postgres="+storagetest.Database(t)).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, line := range []string{
		`CPU a sample .* \d`, `no local copies, ms .* \d`, `rate of one series: [1-9]\d* requests`, `an hour +8\.0 +0\.0`,
		`commit of 8 files to 1100, ms: \d`, `50 readers at once, ms: .* a check: 0\.`, `a new node's start .* 1100 files, s: \d`, `SQL, .* one series, by index: 0\.\d+ MB fetched`,
	} {
		if !regexp.MustCompile(line).Match(out) {
			t.Errorf("no line has %q:\n%s", line, out)
		}
	}
}
