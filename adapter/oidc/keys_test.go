package oidc

import (
	"errors"
	"strings"
	"testing"
)

func TestOnlyAnEmptyListWithdrawsAllKeys(t *testing.T) {
	for set, want := range map[string]error{`{"keys":[]}`: nil, `{"keys":[{"kty":"misspelt"}]}`: errNoKeys} {
		if keys, err := decodeKeys(strings.NewReader(set)); len(keys) > 0 || !errors.Is(err, want) {
			t.Errorf("%s: %d keys, error %v, want %v", set, len(keys), err, want)
		}
	}
}
