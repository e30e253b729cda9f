package node

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"

	"herringbone/adapter/access"
	"herringbone/internal/envelope"
	"herringbone/ring"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Paths of the shard layout API.
const (
	LayoutStatusPath = "/api/v1/status/cluster"
	LayoutAdminPath  = "/api/v1/admin/cluster"
)

// layout returns the routes of the shard layout. They are for operators only, because they list tenants.
func (r *routes) layout() []route {
	change := func(pattern string, do layoutAction) route {
		return route{pattern, forOperators, r.sameOrigin(r.whenAdmin(do.handler))}
	}
	show := layoutAction(func(context.Context, *ring.Ring, *http.Request) error { return nil })
	return []route{
		{"GET " + LayoutStatusPath, forWatchers, r.whenReady(show.handler)},
		change("PUT "+LayoutAdminPath+"/shards/{shard}", onShard((*ring.Ring).AddShard)),
		change("DELETE "+LayoutAdminPath+"/shards/{shard}", onShard((*ring.Ring).RemoveShard)),
		change("PUT "+LayoutAdminPath+"/tenants/{name}", pinTenant),
		change("DELETE "+LayoutAdminPath+"/tenants/{name}", unpinTenant),
		change("PUT "+LayoutAdminPath+"/default", setDefaultShardCount),
	}
}

// layoutAction handles a request of the shard layout API.
type layoutAction func(context.Context, *ring.Ring, *http.Request) error

// handler runs the action and responds with the resulting layout.
func (do layoutAction) handler(a *api) http.Handler {
	if a.ring == nil {
		return refuse(errors.New("the cluster layout is not available"))
	}
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		var status ring.LayoutStatus
		err := do(context.WithoutCancel(req.Context()), a.ring, req) // A client that disconnects must not prolong the write pause.
		if err == nil {
			status, err = a.ring.LayoutStatus(req.Context())
		}
		switch {
		case err == nil:
			envelope.Write(w, http.StatusOK, envelope.Success(status).Sorted())
		case errors.Is(err, series.ErrInvalid):
			envelope.Write(w, http.StatusBadRequest, envelope.Failure("bad_data", err.Error()).Sorted())
		default:
			w.Header().Set("Retry-After", retryAfter)
			refuse(err).ServeHTTP(w, req)
		}
	})
}

func onShard(do func(*ring.Ring, context.Context, int) error) layoutAction {
	return func(ctx context.Context, r *ring.Ring, req *http.Request) error {
		shard, err := strconv.Atoi(req.PathValue("shard"))
		if err != nil {
			return series.Errorf(series.ErrInvalid, "the shard must be an integer, got %.30q", req.PathValue("shard"))
		}
		return do(r, ctx, shard)
	}
}

func pinTenant(ctx context.Context, r *ring.Ring, req *http.Request) error {
	var p manifest.Placement
	t, err := series.ParseTenant(req.PathValue("name"))
	if err = errors.Join(err, decodeBody(req, &p)); err != nil {
		return err
	}
	return r.Pin(ctx, t, p)
}

func unpinTenant(ctx context.Context, r *ring.Ring, req *http.Request) error {
	t, err := series.ParseTenant(req.PathValue("name"))
	if err != nil {
		return err
	}
	return r.Unpin(ctx, t)
}

func setDefaultShardCount(ctx context.Context, r *ring.Ring, req *http.Request) error {
	var body struct {
		Count *int `json:"shard_count"`
	}
	if err := decodeBody(req, &body); err != nil {
		return err
	}
	if body.Count == nil {
		return series.Errorf(series.ErrInvalid, "shard_count is required; 0 means all shards")
	}
	return r.SetDefaultShardCount(ctx, *body.Count)
}

func decodeBody(req *http.Request, v any) error {
	d := json.NewDecoder(req.Body)
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return series.Errorf(series.ErrInvalid, "invalid JSON in the request body: %w", err)
	}
	if accepted, err := json.Marshal(v); err == nil {
		access.DescribeChange(req.Context(), string(accepted))
	}
	return nil
}
