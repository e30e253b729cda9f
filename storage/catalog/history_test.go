package catalog

import (
	"errors"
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

func TestLostDeleteIsNoticedWhateverTheVersion(t *testing.T) {
	for name, use := range historyUses {
		t.Run(name, func(t *testing.T) {
			server := storagetest.SharedPostgres(t)
			url := server.Database()
			a, b := connect(t, url), connect(t, url)
			commitAll(t, a, addition("first"))
			failover(t, server, url, func() { commitAll(t, a, deleteEdit("lost")) })
			commitAll(t, b, Edit{Token: "flush/overtakes", Least: 100})
			if err := use(t, a); !errors.Is(err, ErrWrongHistory) {
				t.Errorf("got %v, want a stale catalog", err)
			}
		})
	}
}

func TestLossWithoutLogStopsAllNodes(t *testing.T) {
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
