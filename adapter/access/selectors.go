package access

import (
	"encoding/json"
	"net/http"
	"strings"
)

// SetTokenSelectors replaces the selectors of a token, which keeps its secret. null removes them.
func (a *API) SetTokenSelectors() http.Handler {
	return jsonHandler(func(r *http.Request, i *identity) (any, error) {
		selectors, err := decodeSelectors(r)
		if err != nil {
			return nil, err
		}
		if _, err := a.state(r.Context()); err != nil { // It cancels the request if the caller has lost its access.
			return nil, err
		}
		id := r.PathValue("id")
		if err := a.checkTokenNotDeclared(i, id); err != nil {
			return nil, err
		}
		var shown Token
		err = (*a.Gate.store.Load()).UpdateAccess(r.Context(), tokenKeyPrefix+id, func(record string) (string, error) {
			t, err := i.withSelectors(id, record, selectors)
			if err != nil {
				return "", err
			}
			shown = *t
			text, err := json.Marshal(t)
			return string(text), err
		})
		if err != nil {
			return nil, err
		}
		shown.ID = id
		return a.changedToken(r.Context(), shown)
	})
}

// decodeSelectors tells an absent key from null, because only the latter may lift a restriction.
func decodeSelectors(r *http.Request) (selectors []string, err error) {
	var patch struct {
		Selectors json.RawMessage `json:"selectors"`
	}
	if err := decodeBody(r, &patch); err != nil {
		return nil, err
	}
	if json.Unmarshal(patch.Selectors, &selectors) != nil {
		return nil, httpErrorf(http.StatusBadRequest, "selectors is required: a list of label selectors, or null for a token that can access all series")
	}
	return selectors, nil
}

// withSelectors returns the token of a catalog record with new selectors. The identity must manage it before and after the change.
func (i *identity) withSelectors(id, record string, selectors []string) (*Token, error) {
	t := &Token{}
	if record != "" {
		if err := json.Unmarshal([]byte(record), t); err != nil {
			return nil, err
		}
	}
	if record == "" || !i.manages(t) {
		return nil, httpErrorf(http.StatusNotFound, "token with ID %.40q does not exist", id)
	}
	t.Selectors = nil
	if err := t.setSelectors(selectors); err != nil {
		return nil, err
	}
	if !i.manages(t) {
		return nil, httpErrorf(http.StatusForbidden, "%s cannot make a token broader than its own access: each selector must repeat or narrow the matchers of %s", i, i.filter)
	}
	t.Secret = t.markedHash(strings.TrimPrefix(t.Secret, selectorsMark))
	return t, nil
}
