package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"herringbone/adapter/access"
	"herringbone/adapter/oidc"
	"herringbone/storage/series"
)

// Issuers returns the oidc block with its defaults.
func (c Config) Issuers() []access.Issuer {
	issuers := make([]access.Issuer, len(c.OIDC))
	for n, o := range c.OIDC {
		issuers[n] = o.issuer()
	}
	return issuers
}

func (o OIDCIssuer) issuer() access.Issuer {
	i := access.Issuer{
		Connection: oidc.Connection{Issuer: o.Issuer, CAFile: o.CAFile, BearerTokenFile: o.BearerTokenFile, JWKSURL: o.JWKSURL, JWKSFile: o.JWKSFile},
		Audiences:  o.Audience, AcceptIDTokenHeader: o.AcceptIDTokenHeader, UserClaim: o.UserClaim,
	}
	for _, r := range o.Rules {
		grant := access.Grant{Tenant: series.Tenant(r.Tenant), Operator: r.Operator, Selectors: r.Selectors}
		for _, p := range r.Permissions {
			grant.Permissions = append(grant.Permissions, access.Permission(p))
		}
		i.Rules = append(i.Rules, access.ClaimRule{Claims: r.Claims, Grant: grant})
	}
	s := o.SignIn
	if s.ClientID == "" && s.Name == "" && s.Scopes == nil {
		return i
	}
	i.SignIn = &access.SignIn{Name: s.Name, ClientID: s.ClientID, Scopes: s.Scopes}
	if u, err := url.Parse(o.Issuer); err == nil {
		i.SignIn.Name = cmp.Or(s.Name, u.Hostname())
	}
	switch {
	case len(s.Scopes) == 0:
		i.SignIn.Scopes = []string{"openid", "profile", "email"}
	case !slices.Contains(s.Scopes, "openid"):
		i.SignIn.Scopes = append([]string{"openid"}, s.Scopes...)
	}
	return i
}

func (c Config) validateOIDC() error {
	if len(c.OIDC) > 0 && c.Tenants.ConfiguredMode() != access.ByToken {
		return errors.New("oidc requires tenants.mode: token, because in other modes requests need no token")
	}
	return access.ValidateIssuers(c.Issuers())
}

// resolveOIDCFiles resolves paths relative to the directory of the configuration file.
func (c *Config) resolveOIDCFiles(dir string) {
	for n := range c.OIDC {
		for _, path := range []*string{&c.OIDC[n].CAFile, &c.OIDC[n].BearerTokenFile, &c.OIDC[n].JWKSFile} {
			if *path != "" && !filepath.IsAbs(*path) {
				*path = filepath.Join(dir, *path)
			}
		}
	}
}

// oidcWarnings describes settings that are unlikely to match any token.
func (c Config) oidcWarnings() (warnings []string) {
	const discoveryPath = "/.well-known/openid-configuration"
	for n, o := range c.OIDC {
		if strings.HasSuffix(strings.TrimSuffix(o.Issuer, "/"), discoveryPath) {
			warnings = append(warnings, fmt.Sprintf("oidc[%d].issuer must equal the iss claim of the tokens: remove %s", n, discoveryPath))
		}
		for i, rule := range o.Rules {
			for _, claim := range slices.Sorted(maps.Keys(rule.Claims)) {
				pattern := rule.Claims[claim]
				if lower := strings.ToLower(pattern); pattern != lower && (lower == "true" || lower == "false") {
					warnings = append(warnings, fmt.Sprintf("oidc[%d].rules[%d].claims.%s is %s, which does not match a boolean claim: write %s", n, i, claim, pattern, lower))
				}
			}
		}
	}
	return warnings
}
