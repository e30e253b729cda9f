package backup_test

import (
	"context"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/storage/backup"
	"herringbone/storage/manifest"
)

// Days after a loss, the logged restore point still has the missing samples.
func TestLostWALStaysRestorable(t *testing.T) {
	n, l := open(t, t.TempDir()), newLocation(t)
	l.now = time.Date(2020, 1, 1, 1, 0, 0, 0, time.UTC)
	lost := n.neighbour(t.TempDir(), "lost")
	lost.write("a", 1, 1)
	lost.flush()
	c := l.continuous(lost)
	c.step()
	lost.write("a", 2, 2)
	c.step()
	must(t, backup.Forget(t.Context(), n.catalog, "lost"))
	c = l.continuous(n)
	for range 3 {
		c.step()
		l.now = l.now.Add(day)
	}
	l.expire(n, 30*day)

	var log strings.Builder
	r := backup.LossReporter{Catalog: n.catalog, Location: &backup.Location{To: l.dir}, Metrics: backup.NewMetrics(prometheus.NewRegistry()), Log: slog.New(slog.NewTextHandler(&log, nil))}
	must(t, backup.RecordLoss(t.Context(), n.catalog, backup.Loss{WAL: "lost"}))
	for range 2 {
		must(t, r.Report(t.Context()))
	}
	found := regexp.MustCompile(`received_from=\d.* --at=(\S+)`).FindAllStringSubmatch(log.String(), -1)
	if len(found) != 1 {
		t.Fatalf("want one restore command in:\n%s", &log)
	}
	at, err := time.Parse(backup.TimeLayout, found[0][1])
	must(t, err)
	s, err := backup.Load(t.Context(), l.Bucket, backup.Selection{At: at})
	must(t, err)
	dir := t.TempDir()
	must(t, os.Mkdir(filepath.Join(dir, "wal"), 0o700))
	if _, err := s.DownloadWAL(t.Context(), "other", dir); err == nil {
		t.Error("downloaded a WAL that the restore point does not have")
	}
	_, err = s.DownloadWAL(t.Context(), "lost", filepath.Join(dir, "wal"))
	must(t, err)
	if got := open(t, dir).everything(); got != "a [2] [2]\n" {
		t.Errorf("restored %q", got)
	}
}

// TestRepeatedLosses reports two losses, and checks whether the second is recorded as a new one.
func TestRepeatedLosses(t *testing.T) {
	t.Parallel()
	type tenures = map[string]int64
	private := backup.Loss{WAL: "private"}
	shard := func(continuing tenures) backup.Loss {
		return backup.Loss{WAL: manifest.ShardLog(0), Tenures: continuing}
	}
	pair := shard(tenures{"a": 1, "b": 2})
	for _, c := range []struct {
		name          string
		first, second backup.Loss
		between       func(t *testing.T, n *node)
		wantNew       bool
	}{
		{name: "the same private WAL", first: private, second: private},
		{name: "another private WAL", first: private, second: backup.Loss{WAL: "other"}, wantNew: true},
		{name: "another node whose WAL is unknown", first: backup.Loss{Node: "a"}, second: backup.Loss{Node: "b"}, wantNew: true},
		{
			name: "a new process has used the WAL", first: private, second: private, wantNew: true,
			between: func(t *testing.T, n *node) {
				must(t, backup.SetWALInUse(t.Context(), n.catalog, private.WAL, "new process"))
			},
		},
		{name: "the same replicas continue", first: pair, second: pair},
		{name: "a replica has joined", first: pair, second: shard(tenures{"a": 1, "b": 2, "c": 2})},
		{name: "a replica has left", first: pair, second: shard(tenures{"a": 1}), wantNew: true},
		{name: "a replica has lost its slot and returned", first: pair, second: shard(tenures{"a": 1, "b": 3}), wantNew: true},
		{name: "only the second loss names replicas", first: shard(nil), second: pair, wantNew: true},
		{name: "only the first loss names replicas", first: pair, second: shard(nil), wantNew: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			n := open(t, t.TempDir())
			c.first.Cause, c.second.Cause = "first", "second"
			must(t, backup.RecordLoss(t.Context(), n.catalog, c.first))
			if c.between != nil {
				c.between(t, n)
			}
			must(t, backup.RecordLoss(t.Context(), n.catalog, c.second))

			want := []backup.Loss{c.first}
			if c.wantNew {
				want = append(want, c.second)
			}
			got, err := backup.Losses(t.Context(), n.catalog)
			must(t, err)
			sameReport := func(a, b backup.Loss) bool {
				return a.Cause == b.Cause && a.WAL == b.WAL && a.Node == b.Node && maps.Equal(a.Tenures, b.Tenures)
			}
			if !slices.EqualFunc(got, want, sameReport) {
				t.Errorf("the recorded losses are %+v, want %+v", got, want)
			}
		})
	}
}

// The backup of a node with an embedded catalog has no directory ID.
func TestLostDirectory(t *testing.T) {
	dir := t.TempDir()
	n, l := open(t, dir), newLocation(t)
	n.dir, l.now = "", time.Date(2020, 1, 1, 1, 0, 0, 0, time.UTC)
	n.write("flushed", 1, 1)
	snapshot := t.TempDir()
	must(t, os.CopyFS(filepath.Join(snapshot, "wal"), os.DirFS(filepath.Join(dir, "wal"))))
	n.flush()
	n.write("a", 1, 1)
	command := "--at=" + l.continuous(n).step().Time.Format(backup.TimeLayout)
	var log strings.Builder
	r := backup.LossReporter{Catalog: n.catalog, Location: &backup.Location{To: l.dir}, Metrics: backup.NewMetrics(prometheus.NewRegistry()), Log: slog.New(slog.NewTextHandler(&log, nil))}
	_, name := n.Log()
	for want, recoveredInto := range []string{dir, t.TempDir(), snapshot} {
		must(t, backup.SetWALInUse(t.Context(), n.catalog, name, recoveredInto))
		for range 2 { // The first start is interrupted.
			must(t, backup.RecordMissingWAL(t.Context(), n.catalog, recoveredInto, name))
		}
		if must(t, r.Report(t.Context())); strings.Count(log.String(), command) != want {
			t.Errorf("want %s %d times in:\n%s", command, want, &log)
		}
	}
}

// report records a loss and returns what a node logs.
func (l *location) report(n *node, loss backup.Loss) string {
	var log strings.Builder
	r := backup.LossReporter{Catalog: n.catalog, Location: &backup.Location{To: l.dir}, Metrics: backup.NewMetrics(prometheus.NewRegistry()), Log: slog.New(slog.NewTextHandler(&log, nil))}
	must(l.t, backup.RecordLoss(l.t.Context(), n.catalog, loss))
	must(l.t, r.Report(l.t.Context()))
	return log.String()
}

func TestLossIgnoresWritesThatARestoreUndid(t *testing.T) {
	for _, name := range []string{"private", manifest.ShardLog(0)} {
		for later := range 2 {
			n, l := open(t, t.TempDir()).neighbour(t.TempDir(), name), newLocation(t)
			c := l.continuous(n)
			at := c.step().Time
			for i := range int64(3) {
				n.flush()
				n.write("undone", i, 1)
			}
			c.step()
			n = l.restore(backup.Selection{At: at}).neighbour(t.TempDir(), name)
			want := "no restore point"
			if later > 0 {
				n.write("later", 1, 1)
				want = "--at=" + l.continuous(n).step().Time.Format(backup.TimeLayout)
				must(t, backup.EndTimeline(t.Context(), n.catalog)) // As a rebuild does.
			}
			if log := l.report(n, backup.Loss{WAL: name}); !strings.Contains(log, want) || strings.Count(log, "--at=") != later {
				t.Errorf("WAL %s: want only %q in:\n%s", name, want, log)
			}
		}
	}
}

func TestLossOfAnUnknownDirectory(t *testing.T) {
	n, l := open(t, t.TempDir()).neighbour(t.TempDir(), "a"), newLocation(t)
	n.write("lost", 1, 1)
	l.continuous(n).step()
	log := l.report(n, backup.Loss{Node: "a"})
	for _, want := range []string{"--unflushed='a'", "nothing is lost if the old nodes flushed at shutdown"} {
		if !strings.Contains(log, want) {
			t.Errorf("want %q in:\n%s", want, log)
		}
	}
}

// The manual recommends a full restore for overwrites, which restore --unflushed omits.
func TestFullRestoreHasUnflushedOverwrites(t *testing.T) {
	n, l := open(t, t.TempDir()), newLocation(t)
	n.write("a", 1, 1)
	n.flush()
	n.write("a", 1, 2)
	l.continuous(n).step()
	l.wantRestored(newest, "a [1] [2]\n")
}

func TestFinalRestorePoint(t *testing.T) {
	n, l := open(t, t.TempDir()), newLocation(t)
	c := l.continuous(n)
	c.step()
	c.follows = true
	n.write("last", 1, 1)
	stopped, stop := context.WithCancel(t.Context())
	stop()
	c.Run(stopped)
	l.wantRestored(newest, "last [1] [1]\n")
}

func TestRestorePointsNameRecentLosses(t *testing.T) {
	n, l := open(t, t.TempDir()), newLocation(t)
	n.write("a", 1, 1)
	must(t, backup.RecordLoss(t.Context(), n.catalog, backup.Loss{WAL: "lost", Cause: "node b was forgotten"}))
	l.now = time.Now()
	c := l.continuous(n)
	for _, want := range []bool{true, false} {
		c.step()
		s, err := backup.Load(t.Context(), l.Bucket, backup.Selection{})
		must(t, err)
		if strings.Contains(strings.Join(s.Warnings, "\n"), "node b was forgotten") != want {
			t.Errorf("at %v: %q", s.Time, s.Warnings)
		}
		l.now = l.now.Add(2 * day)
	}
}
