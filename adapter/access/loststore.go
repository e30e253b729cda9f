package access

import (
	"errors"
	"fmt"
	"net/http"
)

// Tokens and tenants are lost with the catalog. A node that starts on an empty disk would reject its writers with 401 or 403,
// and they would discard the backlog that the restored store needs. This file makes them retry instead. It admits nobody.

var errStoreInDoubt = &httpError{http.StatusServiceUnavailable, "cannot verify the token"}

// retryIfStoreInDoubt replaces the denial of a write whose token or tenant is not in the catalog, if the store may be
// a replacement for the one that had it.
func (g *Authenticator) retryIfStoreInDoubt(need Requirement, denial error) error {
	if denial == nil || need.Right != Write || g.StoreInDoubt == nil {
		return denial
	}
	if doubt := g.StoreInDoubt(); doubt != "" {
		return fmt.Errorf("%w: %s", errStoreInDoubt, doubt)
	}
	return denial
}

// isRetriedWrite reports whether an error has status 503 only so that a writer keeps its samples.
func isRetriedWrite(err error) bool {
	return errors.Is(err, errRenewToken) || errors.Is(err, errSeparateKeys) || errors.Is(err, errTokenFileUnusable) || errors.Is(err, errStoreInDoubt) ||
		errors.Is(err, errTokenForbidsWrite)
}
