package backup_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/storage/backup"
	"herringbone/storage/bucket"
)

func TestClaimState(t *testing.T) {
	t.Parallel()
	// start runs the first step of a new process. A nil location is unreachable.
	start := func(what string, n *node, configured string, l *location, want backup.ClaimState) {
		t.Helper()
		claim := &backup.Claim{Location: configured}
		dir, name := n.Log()
		_, err := backup.NewContinuous(backup.Options{
			Catalog: n.catalog, Files: n.bucket, Node: name, Directory: n.dir, WALDir: dir, WALName: name, Leads: func() bool { return true },
			Claim: claim, Every: time.Minute, Metrics: backup.NewMetrics(prometheus.NewRegistry()), Log: slog.New(slog.DiscardHandler),
			Open: func(context.Context) (bucket.Bucket, func() error, error) {
				if l == nil {
					return nil, nil, errors.New("unreachable")
				}
				return l.Bucket, nil, nil
			},
		}).Step(t.Context())
		if got := claim.State(); got != want {
			t.Errorf("%s: state %d, want %d; error: %v", what, got, want, err)
		}
	}
	lost, replacement := open(t, t.TempDir()), open(t, t.TempDir())
	a, b, notEmpty := newLocation(t), newLocation(t), newLocation(t)
	must(t, os.WriteFile(filepath.Join(notEmpty.dir, "notes.txt"), nil, 0o600))

	start("a new store cannot reach its location", lost, "a", nil, backup.Unclaimed)
	start("it reaches an empty location", lost, "a", a, backup.Claimed)
	start("it restarts during an outage of the location", lost, "a", nil, backup.Claimed)

	start("a replacement finds the backup", replacement, "a", a, backup.OtherStore)
	start("it finds files that are no backup", replacement, "c", notEmpty, backup.Unclaimed)
	start("it claims another location", replacement, "b", b, backup.Claimed)
	start("that does not count for the first", replacement, "a", a, backup.OtherStore)
	must(t, os.Remove(filepath.Join(a.dir, "_backup", "owner.json")))
	start("the backup has lost its owner mark", replacement, "a", a, backup.OtherStore)
}
