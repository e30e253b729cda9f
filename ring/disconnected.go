package ring

import (
	"context"
	"net/http"
	"slices"
	"sync"
)

// Disconnected returns the names of the replicas that respond, but cannot read from the catalog which tenants are being deleted.
// They still accept writes, because those need only a quorum.
func (r *Ring) Disconnected(ctx context.Context) ([]string, error) {
	if !r.inCluster {
		return nil, nil
	}
	all, err := r.read(ctx)
	if err != nil {
		return nil, err
	}
	limited, cancel := context.WithTimeout(ctx, silence)
	defer cancel()
	names := make([]string, len(all))
	var calls sync.WaitGroup
	for i, n := range all {
		calls.Go(func() {
			if n.ID != r.self.ID && statusOf(r.direct.notify(limited, http.MethodGet, n, "deletions")) == http.StatusServiceUnavailable {
				names[i] = n.Name
			}
		})
	}
	calls.Wait()
	return slices.DeleteFunc(names, func(name string) bool { return name == "" }), ctx.Err()
}

func (r *Ring) serveDeletions(_ localStore, _ http.ResponseWriter, req *http.Request) error {
	return r.opts.ConfirmDeletions(req.Context())
}
