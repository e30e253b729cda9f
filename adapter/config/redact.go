package config

import (
	"net/url"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

const redacted = "<secret>"

// secretKeys hold credentials that Prometheus stores as plain strings. All values below them are redacted.
var secretKeys = []string{"headers", "http_headers", "endpoint_params", "claims", "client_secret"}

// MarshalYAML implements yaml.Marshaler. It also redacts the secrets that Prometheus would print.
func (f ForwardConfig) MarshalYAML() (any, error) {
	type plain ForwardConfig
	var n yaml.Node
	if err := n.Encode(plain(f)); err != nil {
		return nil, err
	}
	redact(&n, "", false)
	return &n, nil
}

// redact replaces the secrets in n, which is the value of key.
func redact(n *yaml.Node, key string, secret bool) {
	secret = secret || slices.Contains(secretKeys, key)
	switch {
	case n.Kind == yaml.MappingNode:
		for i := 0; i < len(n.Content); i += 2 {
			redact(n.Content[i+1], n.Content[i].Value, secret)
		}
	case n.Kind == yaml.SequenceNode:
		for _, item := range n.Content {
			redact(item, key, secret)
		}
	case n.Tag == "!!null" || n.Value == "":
	case secret:
		n.SetString(redacted)
	case strings.HasSuffix(key, "url"):
		n.SetString(redactURL(n.Value))
	}
}

// redactURL hides the password, a username without a password, which is usually a token, and the values of all parameters.
func redactURL(text string) string {
	const hidden = "xxxxx" // As in url.URL.Redacted.
	u, err := url.Parse(text)
	if err != nil {
		return redacted
	}
	if _, hasPassword := u.User.Password(); u.User != nil && !hasPassword {
		u.User = url.User(hidden)
	}
	query := u.Query()
	for name := range query {
		query.Set(name, hidden)
	}
	u.RawQuery = query.Encode()
	return u.Redacted()
}
