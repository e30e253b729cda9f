package series

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
)

func TestParseKey(t *testing.T) {
	key := func(pairs ...string) []byte {
		var k []byte
		for i := 0; i < len(pairs); i += 2 {
			k = AppendKeyLabel(k, pairs[i], pairs[i+1])
		}
		return k
	}
	tests := map[string]struct {
		key  []byte
		want string // Of labels.String; "" is an error.
		err  string
	}{
		"sorted":              {key: key("__name__", "up", "job", "x"), want: `{__name__="up", job="x"}`},
		"unsorted":            {key: key("job", "x", "__name__", "up"), want: `{__name__="up", job="x"}`},
		"capital first":       {key: key("__name__", "up", "A", "x"), want: `{A="x", __name__="up"}`},
		"empty value is none": {key: key("__name__", "up", "job", ""), want: `{__name__="up"}`},
		"no name":             {key: key("job", "x"), err: "no __name__ label"},
		"empty name":          {key: key("__name__", "up", "", "x"), err: "label name is empty"},
		"twice":               {key: key("__name__", "up", "a", "1", "a", "2"), err: `duplicate label name "a"`},
		"bad UTF-8":           {key: key("__name__", "up", "a", "\xff"), err: "UTF-8"},
		"too many":            {key: key("__name__", "up", "a", "1", "b", "2", "c", "3"), err: "4 labels, exceeding the limit of 3"},
		"long name":           {key: key("__name__", "up", strings.Repeat("n", 11), "1"), err: "is 11 bytes long"},
		"long value":          {key: key("__name__", "up", "n", strings.Repeat("v", 21)), err: "is 21 bytes long"},
		"cut":                 {key: key("__name__", "up")[:5], err: "truncated label"},
		"not a label":         {key: []byte{0x12, 0}, err: "field tag"},
		"empty":               {key: nil, err: "no __name__ label"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			b := labels.NewScratchBuilder(4)
			got, err := ParseKey(tt.key, &b, Limits{Labels: 3, NameLength: 10, ValueLength: 20})
			if tt.err != "" {
				if err == nil || !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), tt.err) {
					t.Fatalf("error %v, want one that says %q", err, tt.err)
				}
				return
			}
			if err != nil || got.String() != tt.want {
				t.Fatalf("%v, %v; want %s", got, err, tt.want)
			}
		})
	}
}

// A key is what a remote-write 1.0 sender puts on the wire.
func TestFindLabel(t *testing.T) {
	key := AppendKeyLabel(AppendKeyLabel(AppendKeyLabel(nil, "__name__", "up"), "job", "x"), "last", "")
	for name, want := range map[string]string{"__name__": "up", "job": "x", "last": ""} {
		value, from, to := FindLabel(key, name)
		if string(value) != want || !bytes.Equal(key[from:to], AppendKeyLabel(nil, name, want)) {
			t.Errorf("%s: %q at %d:%d", name, value, from, to)
		}
	}
	for what, k := range map[string][]byte{"none": key, "cut": key[:len(key)-1], "empty": nil} {
		name := "last"
		if what == "none" {
			name = "instance"
		}
		if value, _, to := FindLabel(k, name); value != nil || to != 0 {
			t.Errorf("%s: %q up to %d", what, value, to)
		}
	}
}

func TestKeyIsRemoteWriteEncoding(t *testing.T) {
	ls := labels.FromStrings("__name__", "up", "long", strings.Repeat("x", 300), "ü", "ß")
	ts := prompb.TimeSeries{Labels: prompb.FromLabels(ls, nil)}
	wire, err := ts.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(wire, AppendKey(nil, ls)); diff != "" {
		t.Error(diff)
	}
}

func FuzzParseKey(f *testing.F) {
	f.Add(AppendKey(nil, labels.FromStrings("__name__", "up", "a", "b")))
	f.Fuzz(func(t *testing.T, key []byte) {
		b := labels.NewScratchBuilder(4)
		ls, own, err := ParseOwnKey(key, &b, DefaultLimits())
		if err == nil && own != bytes.Equal(key, AppendKey(nil, ls)) {
			t.Fatalf("%q is its labels' own key: %v", key, own)
		}
		if err != nil {
			if !errors.Is(err, ErrInvalid) {
				t.Fatalf("class of %v", err)
			}
			return
		}
		again, err := ParseKey(AppendKey(nil, ls), &b, DefaultLimits())
		if err != nil || !labels.Equal(ls, again) {
			t.Fatalf("%v parsed again: %v, %v", ls, again, err)
		}
	})
}

// A label that labels.Labels cannot encode is an error even without limits, and its name is not kept for usage.
func TestHugeLabel(t *testing.T) {
	huge := strings.Repeat("x", 17<<20)
	if _, err := ParseKey(AppendKeyLabel(nil, labels.MetricName, huge), new(labels.ScratchBuilder), Limits{}); !errors.Is(err, ErrInvalid) {
		t.Errorf("error %v", err)
	}
	var w Written
	if w.RejectOf(huge, 1); len(w.RejectedOf) > 0 {
		t.Error("the name is kept")
	}
}
