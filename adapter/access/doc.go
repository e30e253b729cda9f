// Package access authenticates requests, and determines their tenants and permissions.
//
// An Authenticator guards the routes of a node. It derives an identity from each request according to the tenant
// mode, and stores it in the request's context, where TenantID and TenantIDs read it. Tokens and tenants are stored
// in the catalog, so all nodes share them. Each node reloads them every few seconds (Authenticator.Follow), and API
// changes them. The tokens of OpenID Connect users are not stored: Issuers verifies them, and applies the configured rules
// to their claims. Nor are the tokens that the configuration declares: DeclaredTokens reads their values from files.
package access
