package config

import (
	"path/filepath"

	"herringbone/adapter/access"
	"herringbone/storage/series"
)

// Declarations returns the tokens block.
func (c Config) Declarations() []access.Declaration {
	list := make([]access.Declaration, len(c.Tokens))
	for n, t := range c.Tokens {
		grant := access.Grant{Tenant: series.Tenant(t.Tenant), Operator: t.Operator, Selectors: t.Selectors}
		for _, p := range t.Permissions {
			grant.Permissions = append(grant.Permissions, access.Permission(p))
		}
		list[n] = access.Declaration{Name: t.Name, File: t.File, Grant: grant}
	}
	return list
}

func (c Config) validateTokens() error { return access.ValidateDeclarations(c.Declarations()) }

// resolveTokenFiles resolves paths relative to the directory of the configuration file.
func (c *Config) resolveTokenFiles(dir string) {
	for n, t := range c.Tokens {
		if t.File != "" && !filepath.IsAbs(t.File) {
			c.Tokens[n].File = filepath.Join(dir, t.File)
		}
	}
}

// tokenWarnings reports tokens outside token mode. That cannot be an error: the first node with tenants.mode switches
// the whole cluster, so the other nodes must know the tokens before then.
func (c Config) tokenWarnings() []string {
	if len(c.Tokens) == 0 || c.Tenants.ConfiguredMode() == access.ByToken {
		return nil
	}
	return []string{"tokens are declared, but they protect no tenant's data unless the store is in token mode: set tenants.mode: token once all nodes and clients have them"}
}
