package transfer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"

	"herringbone/rules"
	"herringbone/rules/runner"
)

// ReplayGroup is a rule group to replay. Without a definition, it is the loaded one.
type ReplayGroup struct {
	File, Name string
	Definition string
	Alerts     []string // The names of the rules to replay.
}

// LoadedGroups returns the node's groups that have alerting rules with any of the names.
func (n *Node) LoadedGroups(ctx context.Context, alerts []string) (groups []ReplayGroup, err error) {
	query := url.Values{"type": {"alert"}, "exclude_alerts": {"true"}, "rule_name[]": alerts}
	res, err := n.send(ctx, request{method: http.MethodGet, path: "/api/v1/rules", query: query})
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	var body struct {
		Data struct {
			Groups []struct {
				File, Name string
				Rules      []struct{ Name string }
			}
		}
	}
	if err := json.NewDecoder(res.Body).Decode(&body); err != nil {
		return nil, fmt.Errorf("%s did not return a list of rules: %w", n, err)
	}
	for _, g := range body.Data.Groups {
		group := ReplayGroup{File: g.File, Name: g.Name}
		for _, r := range g.Rules {
			if !slices.Contains(group.Alerts, r.Name) {
				group.Alerts = append(group.Alerts, r.Name)
			}
		}
		groups = append(groups, group)
	}
	return groups, nil
}

// Replay has the node replay a group, with more parameters of rules.ReplayPath.
func (n *Node) Replay(ctx context.Context, g ReplayGroup, params url.Values, progress func(rules.ReplayProgress)) (results []*runner.Replayed, err error) {
	query := params.Clone()
	query["file"], query["alert"] = []string{g.File}, g.Alerts
	if g.Definition == "" {
		query.Set("group", g.Name)
	}
	res, err := n.send(ctx, request{
		method: http.MethodPost, path: rules.ReplayPath, query: query, body: []byte(g.Definition), header: map[string]string{"Content-Type": "application/yaml"},
	})
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	for decoder := json.NewDecoder(res.Body); ; {
		var line rules.ReplayLine
		switch err := decoder.Decode(&line); {
		case errors.Is(err, io.EOF):
			return results, fmt.Errorf("%s ended its response before the replay was complete", n)
		case err != nil:
			return results, fmt.Errorf("read the replay from %s: %w", n, err)
		case line.Error != "":
			return results, errors.New(line.Error)
		case line.Summary != nil:
			return results, nil
		case line.Rule != nil:
			results = append(results, line.Rule)
		case line.Progress != nil:
			progress(*line.Progress)
		}
	}
}
