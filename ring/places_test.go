package ring

import (
	"errors"
	"fmt"
	"reflect"
	"testing"

	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/series"
)

// A node keeps its place when it comes back, under another address as well. There are as many
// places in a shard as a sample has copies; who comes later belongs to the next shard, until a
// place is given away.
func TestPlacesOfReplicas(t *testing.T) {
	c := catalogAt(t, catalogtest.Path(t))
	join := func(id, address string, size int) error {
		_, err := takePlace(t.Context(), c, Node{ID: id, Name: "name of " + id, Address: address, Size: size})
		return err
	}
	for _, id := range []string{"a", "b", "c", "b"} {
		if err := join(id, id+":1", 3); err != nil {
			t.Fatal(err)
		}
	}
	if err := join("b", "b:2", 3); err != nil {
		t.Fatal(err)
	}
	if err := join("e", "e:1", 3); err != nil {
		t.Fatal(err)
	}
	if err := leavePlace(t.Context(), c, "a"); err != nil {
		t.Fatal(err)
	}
	if err := join("d", "d:1", 5); !errors.Is(err, series.ErrInvalid) {
		t.Errorf("another number of places: %v", err)
	}
	if err := join("d", "d:1", 3); err != nil {
		t.Fatal(err)
	}
	if err := join("d", "d:1", 3); err != nil { // It stays new.
		t.Fatal(err)
	}
	list, err := readNodes(t.Context(), c)
	if err != nil || len(list) != 4 {
		t.Fatalf("%+v, %v", list, err)
	}
	for i, want := range []Node{
		{ID: "d", Shard: 0, Name: "name of d", Address: "d:1", Size: 3, New: true}, {ID: "b", Shard: 0, Name: "name of b", Address: "b:2", Size: 3, New: false}, {ID: "c", Shard: 0, Name: "name of c", Address: "c:1", Size: 3, New: false}, {ID: "e", Shard: 1, Name: "name of e", Address: "e:1", Size: 3, New: false},
	} {
		if want.Slot, want.Tenure = fmt.Sprint(placePrefix, i), 1; want.ID == "d" { // It has replaced another node.
			want.Tenure = 2
		}
		if list[i] != want {
			t.Errorf("place %d has %+v, not %+v", i, list[i], want)
		}
	}
	if err := settlePlace(t.Context(), c, "d"); err != nil {
		t.Fatal(err)
	}
	if list, err = readNodes(t.Context(), c); err != nil || list[0].New {
		t.Errorf("settled: %+v, %v", list, err)
	}
}

// Who has the place of a node that is lost for good can have its name at once.
func TestNameOfALostNode(t *testing.T) {
	c := catalogAt(t, catalogtest.Path(t))
	join(t, c, "a", "lost")
	if _, err := takePlace(t.Context(), c, Node{ID: "lost", Name: "a", Address: "a:1", Size: 3}); err != nil {
		t.Fatal(err)
	}
	if err := forgetNode(t.Context(), c, "lost"); err != nil {
		t.Fatal(err)
	}
	join(t, c, "a", "next")
}

// A shard has no two nodes of a zone, in whatever order they come.
func TestZones(t *testing.T) {
	c := catalogAt(t, catalogtest.Path(t))
	shards := map[int]string{}
	for i, zone := range []string{"a", "a", "b", "c", "c", "b", "a"} {
		r, err := takePlace(t.Context(), c, Node{ID: fmt.Sprint(i), Name: fmt.Sprint(i), Address: fmt.Sprint(i, ":1"), Size: 3, Zone: zone})
		if err != nil {
			t.Fatal(err)
		}
		shards[r.Shard] += zone
	}
	if want := map[int]string{0: "abc", 1: "acb", 2: "a"}; !reflect.DeepEqual(shards, want) {
		t.Errorf("zones of the shards are %v, not %v", shards, want)
	}
}

// A node that left or was forgotten gets its slot back, and is not new there unless another node has held it since. A
// node that lost its disk gets the slot with its name or address.
func TestPlaceOfWhoReturns(t *testing.T) {
	c := catalogAt(t, catalogtest.Path(t))
	joins := func(id, name, address string, shard int, isNew bool) {
		t.Helper()
		got, err := takePlace(t.Context(), c, Node{ID: id, Name: name, Address: address, Size: 3})
		if err != nil || got.Shard != shard || got.New != isNew {
			t.Fatalf("%s has shard %d, new %v, %v", id, got.Shard, got.New, err)
		}
		if err := settlePlace(t.Context(), c, id); err != nil {
			t.Fatal(err)
		}
	}
	forget := func(name, id string) {
		t.Helper()
		lost, err := findNode(t.Context(), c, name)
		if err != nil || lost.ID != id {
			t.Fatalf("%s is %+v, %v", name, lost, err)
		}
		if err := forgetNode(t.Context(), c, lost.ID); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"a", "b", "c"} {
		joins(name, name, name+":1", 0, false)
	}
	if err := leavePlace(t.Context(), c, "b"); err != nil {
		t.Fatal(err)
	}
	joins("b", "b", "b:1", 0, false)
	forget("c", "c")
	joins("c", "c", "c:1", 0, false)
	joins("c2", "c", "c:1", 0, true)
	joins("b2", "another", "b:1", 0, true)
	joins("b", "b", "b:2", 1, false) // Its disk was found again.
	forget("a", "a")
	joins("b", "b", "b:2", 0, true)
	joins("a", "a", "a:1", 1, true)
	if list, err := readNodes(t.Context(), c); err != nil || len(list) != 4 {
		t.Errorf("%+v, %v", list, err)
	}
	join(t, c, "c", "c2")
	forget("another", "b2")
	joins("a2", "a", "a:2", 0, true)       // It held a slot in an inactive shard,
	joins("b2", "another", "b:1", 1, true) // which is free now.
	if _, err := takePlace(t.Context(), c, Node{ID: "c3", Name: "c", Address: "c:1", Size: 3}); !errors.Is(err, catalog.ErrHeld) {
		t.Errorf("a second node of a name that lives: %v", err)
	}
	if _, err := findNode(t.Context(), c, "d"); !errors.Is(err, series.ErrInvalid) {
		t.Errorf("a name that nobody has: %v", err)
	}
}
