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

// Authenticator returns an authenticator with the settings of the tenants block.
func (t TenantsConfig) Authenticator() *access.Authenticator {
	return &access.Authenticator{Configured: t.ConfiguredMode(), ExplicitOff: t.ExplicitOff(), RequireHeader: t.RequireHeader}
}
