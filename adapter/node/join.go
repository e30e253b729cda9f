package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"herringbone/adapter/config"
	"herringbone/internal/fsys"
	"herringbone/internal/work"
	"herringbone/ring"
	"herringbone/ring/peer"
)

const (
	// sharedPath is where a node says what all nodes share.
	sharedPath = "/cluster/v1/shared"
	// mostShared bounds the answer.
	mostShared = 1 << 20
	// rememberedAfter is how long nodes are asked before what they said last time is enough.
	rememberedAfter = 10 * time.Second
)

// serveShared answers a node that joins. Secrets go only to those whose certificates were
// checked.
func serveShared(c config.Config, trusted bool) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+sharedPath, func(w http.ResponseWriter, _ *http.Request) {
		shared, err := c.Shared(trusted)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(shared)
	})
	return mux
}

// sharedFile is where a node keeps what it was told when it joined a cluster.
const sharedFile = "cluster.json"

// join completes the configuration with what the nodes that --cluster.join names share, also when
// it is read again.
func (r *reloader) join(ctx context.Context) error {
	n := r.node
	if len(n.options.Join) == 0 {
		return nil
	}
	shared, err := askCluster(ctx, n.cfg.Cluster, n.options.Join, filepath.Join(n.options.DataDir, sharedFile), n.log)
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if n.cfg, err = n.cfg.Join(shared); err != nil {
		return err
	}
	load := n.options.Load
	n.options.Load = func() (config.Config, error) {
		next, err := load()
		if err != nil {
			return next, err
		}
		return next.Join(shared)
	}
	return nil
}

// askCluster asks nodes at these addresses, one after the other and again and again, what the nodes of
// the cluster share. It keeps the answer in a file: if none of them answers for a while, the last
// one is used.
func askCluster(ctx context.Context, c config.ClusterConfig, addresses []string, file string, log *slog.Logger) (config.Shared, error) {
	trust, err := certificates(c)
	if err != nil {
		return config.Shared{}, err
	}
	peers := ring.NewPool(trust.dial, log)
	defer peers.Close()
	tries := work.Retry{What: "request for the cluster's settings", First: 100 * time.Millisecond, Most: 2 * time.Second, Log: log}
	for began := time.Now(); ; {
		var errs []error
		for _, address := range addresses {
			text, err := askShared(ctx, peers.Get(address, ""), "http://"+address+sharedPath)
			if err == nil {
				return keep(text, file)
			}
			errs = append(errs, err)
		}
		pause := tries.Failed(errors.Join(errs...))
		if time.Since(began) > rememberedAfter {
			if text, err := os.ReadFile(file); err == nil {
				log.Warn("no cluster node reachable, using cached settings", "addresses", addresses)
				return parseShared(text)
			}
		}
		if err := work.Sleep(ctx, pause); err != nil {
			return config.Shared{}, err
		}
	}
}

func askShared(ctx context.Context, from *peer.Peer, url string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, fmt.Errorf("--cluster.join: %w", err)
	}
	resp, err := from.Do(req, peer.Policy{Timeout: 5 * time.Second})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", req.Host, err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, mostShared))
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %.200s", url, resp.Status, text)
	}
	return text, err
}

func parseShared(text []byte) (s config.Shared, err error) {
	if err := json.Unmarshal(text, &s); err != nil {
		return s, fmt.Errorf("read the cluster's settings: %w", err)
	}
	return s, nil
}

// keep writes an answer to the file, which nobody else can read: it may have secrets.
func keep(text []byte, file string) (config.Shared, error) {
	s, err := parseShared(text)
	if err != nil {
		return s, err
	}
	if err := fsys.Replace(file, text); err != nil {
		return s, fmt.Errorf("cache the cluster's settings: %w", err)
	}
	return s, nil
}
