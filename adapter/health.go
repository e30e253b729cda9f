package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/alecthomas/kingpin/v2"

	"herringbone/adapter/server"
)

// healthCommand is herringbone check-health.
type healthCommand struct {
	node  connection
	ready string
}

func (h *healthCommand) register(app *kingpin.Application) *kingpin.CmdClause {
	c := app.Command("check-health", "Check whether a running node is healthy. Exits with status 1 if it is not, so it can serve as a container health check.")
	h.node.registerURL(c, "Base URL of the node. By default, it is derived from the server flags, and the node's certificate is not verified.").PlaceHolder("URL")
	h.node.registerCredentials(c)
	c.Flag("ready", "Check instead whether the node is ready for writes or queries.").PlaceHolder("writes|queries").EnumVar(&h.ready, "writes", "queries")
	return c
}

func (h *healthCommand) run(ctx context.Context, f flags, stdout io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	node, local := h.node, h.node.url == ""
	if local {
		location, err := server.ParseLocation(f.ExternalURL, f.RoutePrefix)
		if err != nil {
			return err
		}
		exposure, err := server.ReadExposure(f.WebConfigFile)
		if err != nil {
			return err
		}
		// A minimal container may have no hosts file to resolve localhost with.
		address := strings.Replace(location.LocalURL(f.ListenAddress, exposure), "://localhost:", "://127.0.0.1:", 1)
		// A certificate is rarely issued for the loopback address, and the check needs no credentials.
		node = connection{url: address, certFile: node.certFile, keyFile: node.keyFile, skipVerify: true}
	}
	path, result := "/-/healthy", "healthy"
	if h.ready != "" {
		path, result = "/-/ready?for="+h.ready, "ready"
	}
	status, err := node.probe(ctx, path)
	if rest, plain := strings.CutPrefix(node.url, "http://"); local && plain && status == http.StatusBadRequest {
		// The node uses TLS. A container's health check does not see the flags that the node was started with.
		node.url = "https://" + rest
		_, err = node.probe(ctx, path)
	}
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(stdout, result)
	return err
}

// probe returns the status of a GET request, and an error unless it is 200.
func (c *connection) probe(ctx context.Context, path string) (status int, err error) {
	client, err := c.client()
	if err != nil {
		return 0, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimRight(c.url, "/")+path, nil)
	if err != nil {
		return 0, err
	}
	res, err := client.Do(request)
	if err != nil {
		return 0, err
	}
	defer res.Body.Close() // Only read.
	if res.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(res.Body, 500))
		err = fmt.Errorf("%s returned %s: %s", request.URL.Redacted(), res.Status, strings.TrimSpace(string(text)))
	}
	return res.StatusCode, err
}
