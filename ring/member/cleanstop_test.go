package member

import (
	"slices"
	"testing"

	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
)

// withHolders adds the holders that only a shared catalog tracks.
type withHolders struct {
	*catalog.Catalog
	holders []catalog.Holder
}

func (c withHolders) Holders() []catalog.Holder { return c.holders }

func TestWALHolders(t *testing.T) {
	c := withHolders{catalogAt(t, catalogtest.Path(t)), []catalog.Holder{
		{Lease: SlotPrefix + "0", ID: "own", About: `{"name": "own"}`},
		{Lease: SlotPrefix + "3", ID: "1", About: `{"name": "replica-without-lease"}`},
		{Lease: NamePrefix + "killed-writer", ID: "2", About: `{"roles": ["ingest"], "writable": true}`},
		{Lease: NamePrefix + "interrupted-reader", ID: "3", About: `{"roles": ["query"], "unflushed": true}`},
	}}
	want := []WALHolder{{Name: "killed-writer", Stop: StopUnclean}, {Name: "replica-without-lease", Stop: StopUnknown}}
	if _, got, err := WALHolders(t.Context(), c, "own"); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %+v and error %v, want %+v", got, err, want)
	}
}
