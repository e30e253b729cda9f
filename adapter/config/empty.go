package config

import (
	"errors"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"
)

// notEmpty lists the keys whose default can delete more data, or allow more access, than the value that was meant. An
// empty value, which usually comes from a template, must not select that default. [] stands for each entry of a list.
var notEmpty = []string{
	"storage.retention_rules[].tenant",
	"downsampling[].tenant",
	"downsampling[].match",
	"downsampling[].keep_samples",
	"tenants.mode",
	"tenants.require_header",
	"tokens[].selectors",
	"oidc[].jwks_url",
	"oidc[].jwks_file",
	"oidc[].rules[].selectors",
	"retention.max_share",
	"collection.max_share",
	"collection.grace",
	"iceberg.hold",
	"backup.to",
	"backup.keep",
	"rules.tenant",
}

// rejectEmpty returns an error for each key of notEmpty that is present in a YAML document but has no value.
func rejectEmpty(text []byte) error {
	var root any
	if err := yaml.Unmarshal(text, &root); err != nil {
		return err
	}
	var errs []error
	for _, key := range notEmpty {
		errs = append(errs, findEmpty(root, "", strings.Split(key, ".")))
	}
	return errors.Join(errs...)
}

// findEmpty follows path from value, whose own key is at.
func findEmpty(value any, at string, path []string) error {
	if len(path) == 0 {
		if value == nil || value == "" {
			return fmt.Errorf("%s has an empty value: set a value, or remove the key to use the default", at[1:])
		}
		return nil
	}
	block, _ := value.(map[string]any)
	name, isList := strings.CutSuffix(path[0], "[]")
	child, present := block[name]
	if !present {
		return nil
	}
	if !isList {
		return findEmpty(child, at+"."+name, path[1:])
	}
	var errs []error
	list, _ := child.([]any)
	for i, entry := range list {
		errs = append(errs, findEmpty(entry, fmt.Sprintf("%s.%s[%d]", at, name, i), path[1:]))
	}
	return errors.Join(errs...)
}
