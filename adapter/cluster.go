package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/alecthomas/kingpin/v2"

	"herringbone/adapter/node"
	"herringbone/ring"
	"herringbone/storage/manifest"
)

// clusterCommands are the subcommands of herringbone cluster. Each prints the resulting layout.
type clusterCommands struct {
	commands map[string]func(context.Context, io.Writer) error // By their full names.

	connection connection
	format     string
	tenant     string
	shards     string
	shard      int
	count      int
}

func (c *clusterCommands) register(app *kingpin.Application) {
	c.commands = map[string]func(context.Context, io.Writer) error{}
	cluster := app.Command("cluster", "Show and change the shard layout of a cluster.")
	add := func(name, help string, run func(context.Context, io.Writer) error) *kingpin.CmdClause {
		command := cluster.Command(name, help)
		command.Flag("format", "Output format: table or json.").Default("table").EnumVar(&c.format, "table", "json")
		c.connection.register(command)
		c.commands[command.FullCommand()] = run
		return command
	}
	add("status", "Show the shards, their nodes and the pinned tenants.", func(ctx context.Context, out io.Writer) error {
		return c.call(ctx, out, http.MethodGet, node.LayoutStatusPath, nil)
	})
	add("add-shard", "Make a complete shard start accepting series.", func(ctx context.Context, out io.Writer) error {
		return c.call(ctx, out, http.MethodPut, c.shardPath(), nil)
	}).Arg("shard", "Shard number.").Required().IntVar(&c.shard)
	add("remove-shard", "Drain a shard and release its replica slots. Its nodes can then be stopped.", c.removeShard).
		Arg("shard", "Shard number.").Required().IntVar(&c.shard)
	pin := add("pin", "Restrict a tenant to some of the shards. Requires either --shards or --count.", c.pin)
	pin.Arg("tenant", "Tenant name. The tenant does not have to exist yet.").Required().StringVar(&c.tenant)
	pin.Flag("shards", "Comma-separated shard numbers, e.g. 0,2.").PlaceHolder("LIST").StringVar(&c.shards)
	pin.Flag("count", "Number of shards, which are chosen by hashing the tenant's name (shuffle sharding).").PlaceHolder("N").IntVar(&c.count)
	add("unpin", "Return a tenant to the default number of shards.", func(ctx context.Context, out io.Writer) error {
		return c.call(ctx, out, http.MethodDelete, c.tenantPath(), nil)
	}).Arg("tenant", "Tenant name.").Required().StringVar(&c.tenant)
	add("set-default", "Set the number of shards for tenants that are not pinned.", func(ctx context.Context, out io.Writer) error {
		return c.call(ctx, out, http.MethodPut, node.LayoutAdminPath+"/default", map[string]int{"shard_count": c.count})
	}).Arg("count", "Number of shards per tenant, or 0 for all shards.").Required().IntVar(&c.count)
}

func (c *clusterCommands) shardPath() string {
	return node.LayoutAdminPath + "/shards/" + strconv.Itoa(c.shard)
}

func (c *clusterCommands) tenantPath() string {
	return node.LayoutAdminPath + "/tenants/" + url.PathEscape(c.tenant)
}

func (c *clusterCommands) removeShard(ctx context.Context, out io.Writer) error {
	if err := c.call(ctx, out, http.MethodDelete, c.shardPath(), nil); err != nil || c.format == "json" {
		return err
	}
	_, err := fmt.Fprintf(out, "\nRemoved shard %d. Its nodes have stopped serving. Shut them down once any forwarding queues are empty.\n", c.shard)
	return err
}

func (c *clusterCommands) pin(ctx context.Context, out io.Writer) error {
	if (c.shards == "") == (c.count == 0) {
		return errors.New("specify either --shards or a --count of at least 1")
	}
	p := manifest.Placement{Count: c.count}
	if c.shards != "" {
		for text := range strings.SplitSeq(c.shards, ",") {
			shard, err := strconv.Atoi(strings.TrimSpace(text))
			if err != nil {
				return fmt.Errorf("invalid --shards %q: expected shard numbers such as 0,2", c.shards)
			}
			p.Shards = append(p.Shards, shard)
		}
	}
	return c.call(ctx, out, http.MethodPut, c.tenantPath(), p)
}

// call sends a request and prints the layout in the response.
func (c *clusterCommands) call(ctx context.Context, out io.Writer, method, path string, body any) error {
	var status ring.LayoutStatus
	if err := c.connection.call(ctx, method, path, body, &status); err != nil {
		return err
	}
	if c.format == "json" {
		e := json.NewEncoder(out)
		e.SetIndent("", "  ")
		return e.Encode(status)
	}
	return printLayout(out, &status)
}

func printLayout(out io.Writer, s *ring.LayoutStatus) error {
	if len(s.Shards) == 0 {
		_, err := fmt.Fprintln(out, "This node is not part of a cluster.")
		return err
	}
	yesNo := map[bool]string{true: "yes", false: "no"}
	changing, perTenant := "", "all"
	if s.Changing {
		changing = " (a change is in progress)"
	}
	if s.DefaultShardCount > 0 {
		perTenant = strconv.Itoa(s.DefaultShardCount)
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "Epoch: %d%s\nReplicas per shard: %d\nDefault shards per tenant: %s\n\nSHARD\tSTATE\tAVAILABLE\tNODES\n", s.Epoch, changing, s.Replicas, perTenant)
	for _, shard := range s.Shards {
		names := make([]string, len(shard.Nodes))
		for i, n := range shard.Nodes {
			names[i] = n.Name
			if !n.Up {
				names[i] += " (down)"
			} else if n.New {
				names[i] += " (syncing)"
			}
			if n.AssignedShard != nil && *n.AssignedShard != shard.Shard {
				names[i] += fmt.Sprintf(" (assigned to shard %d)", *n.AssignedShard)
			}
		}
		fmt.Fprintf(w, "%d\t%s\t%s\t%s\n", shard.Shard, shard.State, yesNo[shard.Available], strings.Join(names, ", "))
	}
	if len(s.Tenants) > 0 {
		fmt.Fprintln(w, "\nTENANT\tPINNED BY\tAVAILABLE\tSHARDS")
	}
	for _, t := range s.Tenants {
		by, shards := "list", make([]string, len(t.Shards))
		if t.ShardCount > 0 {
			by = fmt.Sprintf("count (%d)", t.ShardCount)
		}
		for i, shard := range t.Shards {
			shards[i] = strconv.Itoa(shard)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", t.Tenant, by, yesNo[t.Available], strings.Join(shards, ","))
	}
	return w.Flush()
}
