package catalog

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"testing"
	"time"

	"herringbone/storage/storagetest"
)

func deleteEdit(id string) Edit { return Edit{Token: id, Tombstones: []Tombstone{sampleTombstone(id)}} }

func commitAll(t *testing.T, c *Catalog, edits ...Edit) {
	t.Helper()
	for _, e := range edits {
		if _, err := c.Commit(t.Context(), e); err != nil {
			t.Fatal(err)
		}
	}
}

// openAsNode opens a catalog with the options that a node sets.
func openAsNode(t *testing.T, url string, commits OwnCommits) (*Catalog, error) {
	o := DefaultOptions()
	o.Verify, o.Commits = func(Position) error { return nil }, commits
	c, err := OpenPostgres(t.Context(), url, o, nil)
	if err == nil {
		t.Cleanup(func() { _ = c.Close() })
	}
	return c, err
}

// historyUses are the operations that must notice lost commits.
var historyUses = map[string]func(*testing.T, *Catalog) error{
	"refresh": func(t *testing.T, c *Catalog) error { return c.Refresh(t.Context()) },
	"commit": func(t *testing.T, c *Catalog) error {
		_, err := c.Commit(t.Context(), deleteEdit("next"))
		return err
	},
	"export": func(t *testing.T, c *Catalog) error {
		_, err := c.Export(t.Context(), func() (io.Writer, error) { return io.Discard, nil })
		return err
	},
}

func TestLostDeleteIsRecommittedWhateverTheVersion(t *testing.T) {
	for name, use := range historyUses {
		t.Run(name, func(t *testing.T) {
			server := storagetest.SharedPostgres(t)
			url := server.Database()
			a, b := connect(t, url), connect(t, url)
			commitAll(t, a, addition("first"))
			failover(t, server, url, func() { commitAll(t, a, deleteEdit("lost")) })
			commitAll(t, b, Edit{Token: "flush/overtakes", Least: 100})
			if err := use(t, a); err != nil {
				t.Fatal(err)
			}
			if _, err := b.Receipt(t.Context(), "lost"); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestUnrepeatableLossStopsAllNodes(t *testing.T) {
	server := storagetest.SharedPostgres(t)
	url := server.Database()
	a, command := connect(t, url), connect(t, url)
	peers := map[string]*Catalog{}
	for name := range historyUses {
		var err error
		if peers[name], err = openAsNode(t, url, OwnCommits{}); err != nil {
			t.Fatal(err)
		}
	}
	wantStale := func(what string, err error) {
		t.Helper()
		if !errors.Is(err, ErrWrongHistory) {
			t.Errorf("%s: got %v, want a stale catalog", what, err)
		}
	}
	failover(t, server, url, func() { commitAll(t, a, deleteEdit("lost")) })
	commitAll(t, command, Edit{Token: "overtakes", Least: 100})
	a.own.recent[0].at = time.Now().Add(-2 * RecommitWindow)
	wantStale("the node that deleted", a.Current(t.Context()))
	wantStale("follow", a.Follow(t.Context(), slog.New(slog.DiscardHandler)))
	for name, use := range historyUses {
		wantStale(name+" on a peer", use(t, peers[name]))
	}
	wantStale("export by a command", historyUses["export"](t, connect(t, url)))

	if err := command.StartEpoch(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := openAsNode(t, url, a.OwnCommits()); err != nil {
		t.Errorf("in a new epoch: %v", err)
	}
}

func TestExpiredTokenIsNotLost(t *testing.T) {
	url := storagetest.Database(t)
	commitAll(t, connect(t, url), addition("recent"))
	old := OwnCommit{Token: "expired", At: time.Now().Add(-DefaultOptions().TokenAge).UnixMilli()}
	if _, err := openAsNode(t, url, OwnCommits{Delete: old}); err != nil {
		t.Error(err)
	}
}

func flushEdit(log, file string) Edit {
	return Edit{Token: flushPrefix + log, Add: []File{sampleFile(file, 1)}, WAL: &WALPosition{Node: log, Segment: 1}}
}

func TestRecommitFailsClosed(t *testing.T) {
	late := func(e Edit) Edit { e.Least = 1000; return e }
	compaction := Edit{Token: "compact/1", Add: []File{sampleFile("merged", 1)}, Remove: []string{"old"}}
	flush, deletion := []Edit{flushEdit("a", "lost")}, []Edit{deleteEdit("lost")}
	var many []Edit
	for i := range maxAncestors {
		many = append(many, Edit{Token: fmt.Sprint("compact/", i)})
	}
	// The failover loses the edits in before, of another node, and then those in lost. A third node commits since.
	tests := map[string]struct {
		before, lost, since []Edit
		orphan              string
		safe                bool
	}{
		"nothing since":            {lost: flush, safe: true},
		"lost compaction":          {before: []Edit{compaction}, lost: deletion, safe: true},
		"later flush":              {lost: deletion, since: []Edit{late(flushEdit("b", "new"))}, safe: true},
		"flush numbered earlier":   {before: many[:2], lost: deletion, since: []Edit{flushEdit("b", "new")}},
		"compaction over a delete": {lost: deletion, since: []Edit{late(compaction)}},
		"compaction over a flush":  {lost: flush, since: []Edit{late(compaction)}},
		"new delete":               {lost: flush, since: []Edit{late(deleteEdit("new"))}},
		"delete numbered earlier":  {before: many[:2], lost: flush, since: []Edit{deleteEdit("new")}},
		"completed delete":         {lost: flush, since: []Edit{{Token: "lift/1", Lift: []string{"pending"}}}},
		"erasure":                  {lost: flush, since: []Edit{{Token: "erase/1", Erase: &Erasure{Tenant: "t", Request: "pending"}}}},
		"repeat with other files":  {lost: []Edit{flushEdit("a", "lost"), flushEdit("a", "discarded")}},
		"repeat of a replica":      {before: flush, lost: []Edit{flushEdit("a", "discarded")}},
		"flushed again":            {lost: flush, since: []Edit{late(flushEdit("a", "replica"))}},
		"ancestor flushed again":   {before: flush, lost: deletion, since: []Edit{late(flushEdit("a", "replica"))}},
		"conflict":                 {lost: flush, orphan: "objects/lost"},
		"no shared ancestor":       {before: many, lost: flush},
	}
	server := storagetest.SharedPostgres(t)
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			url := server.Database()
			a, other := connect(t, url), connect(t, url)
			commitAll(t, other, flushEdit("old", "old"), deleteEdit("pending"), Edit{Token: "compact/shared"})
			failover(t, server, url, func() {
				commitAll(t, other, test.before...)
				commitAll(t, a, test.lost...)
			})
			b := connect(t, url)
			commitAll(t, b, test.since...)
			if test.orphan != "" {
				if _, err := b.AddOrphanCandidates(t.Context(), []string{test.orphan}); err != nil {
					t.Fatal(err)
				}
			}
			err := a.Refresh(t.Context())
			if test.safe && err != nil || !test.safe && !errors.Is(err, ErrWrongHistory) {
				t.Errorf("refresh: %v", err)
			}
			if lacks, err := b.Lacks(t.Context(), a.OwnCommits()); lacks == test.safe || err != nil {
				t.Errorf("commits are missing: %v, %v", lacks, err)
			}
			if p, err := b.Position(t.Context()); (p.stale == "") != test.safe || err != nil {
				t.Errorf("stale mark: %q, %v", p.stale, err)
			}
		})
	}
}

func TestRecommitIgnoresCallersLease(t *testing.T) {
	server := storagetest.SharedPostgres(t)
	url := server.Database()
	a := connect(t, url)
	failover(t, server, url, func() { commitAll(t, a, deleteEdit("lost")) })
	if err := a.Refresh(UnderLease(t.Context(), Lease{Name: "expired"})); err != nil {
		t.Fatal(err)
	}
	if _, err := a.Receipt(t.Context(), "lost"); err != nil {
		t.Error(err)
	}
}

// A node that has seen the lost commits numbers its next flush after them, so they can still be recommitted.
func TestFlushAfterFailoverFollowsLostCommits(t *testing.T) {
	server := storagetest.SharedPostgres(t)
	url := server.Database()
	a, b := connect(t, url), connect(t, url)
	failover(t, server, url, func() {
		commitAll(t, a, flushEdit("a", "lost"))
		wantFiles(t, b, 1)
	})
	commitAll(t, b, flushEdit("b", "new"))
	wantFiles(t, a, 2)
}

func TestWrongClockDoesNotHideLostCommit(t *testing.T) {
	url := storagetest.Database(t)
	o := DefaultOptions()
	o.Now = func() time.Time { return time.Now().Add(o.TokenAge) }
	ahead, err := OpenPostgres(t.Context(), url, o, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer ahead.Close()
	commitAll(t, ahead, addition("future"))
	lost := OwnCommit{Token: "lost", At: time.Now().UnixMilli()}
	if _, err := openAsNode(t, url, OwnCommits{Delete: lost}); !errors.Is(err, ErrWrongHistory) {
		t.Errorf("got %v, want a stale catalog", err)
	}
}

func TestPlanBeforeRecommitConflicts(t *testing.T) {
	server := storagetest.SharedPostgres(t)
	url := server.Database()
	a := connect(t, url)
	commitAll(t, a, flushEdit("old", "old"), deleteEdit("pending"))
	failover(t, server, url, func() { commitAll(t, a, deleteEdit("lost")) })
	b := connect(t, url)
	commitAll(t, b, Edit{Token: "flush/overtakes", Least: 100})
	planned := b.Snapshot().Version()
	if err := a.Refresh(t.Context()); err != nil {
		t.Fatal(err)
	}
	merge := Edit{Token: "merge", Add: []File{sampleFile("merged", 1)}, Remove: []string{"old"}}
	clean := merge
	clean.Token, clean.Rewrite = "clean", true
	for _, e := range []Edit{merge, clean, {Token: "expire", Remove: []string{"old"}}, {Token: "lift", Lift: []string{"pending"}}} {
		e.Base = planned
		if _, err := b.Commit(t.Context(), e); !errors.Is(err, ErrConflict) {
			t.Errorf("%s: got %v, want a conflict", e.Token, err)
		}
	}
	merge.Base = a.Snapshot().Version()
	commitAll(t, b, merge)
}

func TestStaleMarkNamesLostCommit(t *testing.T) {
	server := storagetest.SharedPostgres(t)
	url := server.Database()
	a := connect(t, url)
	failover(t, server, url, func() { commitAll(t, a, deleteEdit("lost")) })
	command := connect(t, url)
	commitAll(t, command, Edit{Token: "compact/1", Least: 100})
	if err := a.Refresh(t.Context()); !errors.Is(err, ErrWrongHistory) {
		t.Fatalf("got %v, want a stale catalog", err)
	}
	var lost OwnCommit
	command.opts.Lost = func(o OwnCommit) error { lost = o; return nil }
	if _, err := command.Commit(t.Context(), Edit{Token: "compact/2", Base: 100}); !errors.Is(err, ErrWrongHistory) {
		t.Errorf("compaction: got %v, want a stale catalog", err)
	}
	if want := a.OwnCommits().Delete; lost != want {
		t.Errorf("lost commit: got %+v, want %+v", lost, want)
	}
	if err := command.StartEpoch(t.Context()); err != nil {
		t.Fatal(err)
	}
	if p, err := command.Position(t.Context()); p.lost != "" || err != nil {
		t.Errorf("in a new epoch: %+v, %v", p, err)
	}
}
