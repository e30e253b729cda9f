package spec

import (
	"errors"
	"strings"
)

// Limits for groups that arrive through the API.
const (
	MaxExpandedBytes = 2 << 20
	maxTemplateBytes = 16 << 10
	MaxNameBytes     = 255
	maxRuleNameBytes = 1 << 10
	maxYAMLKeys      = 256 // Per mapping.
	maxYAMLDepth     = 32
	maxProblems      = 20 // Validation stops after this many errors.
)

// What Group.Size adds to the text.
const (
	groupOverhead   = 4 << 10
	ruleOverhead    = 256
	labelOverhead   = 16
	matcherOverhead = 64
)

// MaxErrorBytes bounds each message that a rule retains.
const MaxErrorBytes = 2 << 10

// Shorten bounds an error that is retained. Its message can quote labels and expressions of any length.
func Shorten(err error) error {
	if err == nil || len(err.Error()) <= MaxErrorBytes {
		return err
	}
	return errors.New(strings.ToValidUTF8(err.Error()[:MaxErrorBytes], "") + "…")
}
