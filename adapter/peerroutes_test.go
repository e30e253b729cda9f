package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Every route on the cluster address is in one of these lists, by the expression of its pattern.
var (
	// admittedPeerRoutes reserve query memory before they allocate, and refuse a request that gets none.
	admittedPeerRoutes = []string{
		`"POST " + pathPrefix + "ask"`, // Package storage tests each kind of request. Flushes need no query memory.
		`"POST " + ring.QueryPartPath`, // It passes limits.Admitter.
	}
	// unadmittedPeerRoutes never wait for query memory, so they must not collect series or samples for a query.
	unadmittedPeerRoutes = []string{
		// Replication and forwarded writes hold one batch at a time, and storage.memory bounds what they store.
		`"POST " + pathPrefix + "stream"`,
		`"POST " + pathPrefix + "frames"`,
		`"POST " + pathPrefix + "forward"`,
		// These have small responses, and writes, flushes or the membership depend on them.
		`"GET " + pathPrefix + "positions"`,
		`"POST " + pathPrefix + "seal"`,
		`"POST " + pathPrefix + "sealall"`,
		`"POST " + pathPrefix + "look"`,
		`"POST " + pathPrefix + "claim"`,
		`"POST " + pathPrefix + "fence"`,
		`"GET " + pathPrefix + "epoch"`,
		`"GET " + pathPrefix + "deletions"`,
		`"POST " + pathPrefix + "leave"`,
		`"POST " + gossipPath + "packet"`,
		`"GET " + gossipPath + "stream"`,
		`"GET " + sharedPath`,
		// Alerting must continue during an overload, and diagnostics must show its cause.
		`"GET " + ring.RuleStatusPath`,
		`"POST " + ring.RuleStatePath`,
		`"POST " + ring.DiagnosticsPath`,
		// These lead to the routes above.
		`"/"`,
		`"/gossip/"`,
	}
)

// publicRouteFiles register the routes for clients.
var publicRouteFiles = []string{"node/routes.go", "node/hosts.go"}

func TestEveryPeerRoutePassesAdmissionOrNeedsNoQueryMemory(t *testing.T) {
	listed, found := slices.Concat(admittedPeerRoutes, unadmittedPeerRoutes), map[string]bool{}
	visit := func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") || slices.Contains(publicRouteFiles, path) {
			return err
		}
		patterns, err := registeredPatterns(path)
		for _, pattern := range patterns {
			found[pattern] = true
			if !slices.Contains(listed, pattern) {
				t.Errorf("%s: the route %s must reserve query memory or need none, and be listed in this test", path, pattern)
			}
		}
		return err
	}
	for _, dir := range []string{"../ring", "node"} {
		if err := filepath.WalkDir(dir, visit); err != nil {
			t.Fatal(err)
		}
	}
	for _, pattern := range listed {
		if !found[pattern] {
			t.Errorf("the route %s no longer exists", pattern)
		}
	}
}

// registeredPatterns returns the first arguments of a file's calls of Handle and HandleFunc.
func registeredPatterns(path string) (patterns []string, err error) {
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	for n := range ast.Preorder(file) {
		call, isCall := n.(*ast.CallExpr)
		if !isCall || len(call.Args) != 2 {
			continue
		}
		if method, ok := call.Fun.(*ast.SelectorExpr); ok && (method.Sel.Name == "Handle" || method.Sel.Name == "HandleFunc") {
			patterns = append(patterns, types.ExprString(call.Args[0]))
		}
	}
	return patterns, nil
}
