// Package access authenticates requests, and determines their tenants and permissions.
//
// An Authenticator guards the routes of a node. It derives an identity from each request according to the tenant
// mode, and stores it in the request's context, where TenantID and TenantIDs read it. Tokens and tenants are stored
// in the catalog, so all nodes share them. Each node reloads them every few seconds (Authenticator.Follow), and API
// changes them. The tokens of OpenID Connect users are not stored: Issuers verifies them, and applies the configured rules
// to their claims. Nor are the tokens that the configuration declares: DeclaredTokens reads their values from files.
//
// Label restrictions from a token and the URL become one filter (filter.go). Routes that do not declare support for it are denied.
// A user can have other selectors for each permission and tenant, so each request gets an identity made only of the grants
// that its route needs (user.go). The web UI obtains tokens from the provider itself, so nodes keep no sessions.
package access
