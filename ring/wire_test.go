package ring

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"testing"

	"herringbone/storage/series"
)

// Nodes of neighbouring versions understand each other during an update. What this test has can
// only be added to: whoever changes it also changes protocol or pathPrefix, and serves both for a
// version.
func TestWireFormat(t *testing.T) {
	var stream bytes.Buffer
	w := bufio.NewWriter(&stream)
	if err := writeFrame(w, 7, []byte("abc")); err != nil {
		t.Fatal(err)
	}
	if err := (answer{answerRewrite, logPosition{8, 9}, 10}).write(w); err != nil {
		t.Fatal(err)
	}
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	positions, err := json.Marshal([]series.Position{{Generation: 1, Origin: 2, Number: 3}})
	if err != nil {
		t.Fatal(err)
	}
	self := Node{ID: "a-1", Name: "a", Address: "a:1", Size: 3, Zone: "z", New: true}
	place, err := json.Marshal(self)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range [][2]string{
		{`{"id":"a-1","name":"a","address":"a:1","size":3,"zone":"z","new":true}`, string(place)},
		{`{"name":"a","address":"a:1"}`, string(newGossip(Options{Self: self}, nil, nil, nil).about)},
		{"0000000300000000000000076162630200000000000000080000000000000009000000000000000a", hex.EncodeToString(stream.Bytes())},
		{`[{"generation":1,"origin":"2","number":3}]`, string(positions)},
		{"herringbone-frames/1", protocol},
		{"/replicas/v1/", pathPrefix},
		{"s2 65536", fmt.Sprint(batchEncoding, " ", compressedBlockBytes)},
	} {
		if c[0] != c[1] {
			t.Errorf("%s, not %s", c[1], c[0])
		}
	}
}
