package config

import (
	"errors"
	"net/url"
	"regexp"
	"strings"
)

// The driver parses catalog.url. This file only finds the secrets in it, to hide or replace them.

var errCatalogURL = errors.New("catalog.url must have the form postgres://user@host:port/database, with special characters in the user, password and database percent-encoded")

const hostAndPort = `(?:\[[^\]/?#@]*\]|[^:,/?#@]*)(?::\d*)?`

// aroundHosts splits a URL before and after its list of hosts, which may be empty.
var aroundHosts = regexp.MustCompile(`^([a-zA-Z]+://(?:[^/?#]*@)?)(` + hostAndPort + `(?:,` + hostAndPort + `)*)([/?].*)?$`)

// splitCatalogURL is url.Parse for the URLs of PostgreSQL, whose host can be missing, a list, or the directory of a socket.
func splitCatalogURL(text string) (*url.URL, error) {
	parts := aroundHosts.FindStringSubmatch(text)
	if parts == nil {
		return nil, errCatalogURL
	}
	before, hosts, after := parts[1], parts[2], parts[3]
	// A password with a raw slash or question mark would be read, and shown, as a host and a database or parameter.
	path, query, _ := strings.Cut(after, "?")
	if strings.Contains(path, "@") || path == "" && strings.Contains(query, "@") {
		return nil, errCatalogURL
	}
	u, err := url.Parse(before + "placeholder" + after)
	if err == nil {
		u.Host, err = url.PathUnescape(hosts)
	}
	if err != nil { // It quotes the URL.
		return nil, errCatalogURL
	}
	if u.Path == "" {
		u.Path = "/" // Without a host and a path, String would omit the slashes after the scheme.
	}
	return u, nil
}
