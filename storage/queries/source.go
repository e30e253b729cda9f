package queries

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"strings"

	"herringbone/internal/human"
)

// Source says where a query came from. Agent, Dashboard, Panel, GrafanaRule and ForwardedFor are request headers, which
// a client can forge.
type Source struct {
	Client    string `json:"client,omitempty"` // The network address.
	Agent     string `json:"user_agent,omitempty"`
	User      string `json:"user,omitempty"`
	Token     string `json:"token,omitempty"` // Its name.
	Dashboard string `json:"dashboard,omitempty"`
	Panel     string `json:"panel,omitempty"`
	RuleGroup string `json:"rule_group,omitempty"` // Only the node's own rules have one.

	GrafanaRule  string `json:"grafana_rule,omitempty"` // The UID of a rule that Grafana evaluates.
	ForwardedFor string `json:"forwarded_for,omitempty"`
}

// MaxHeaderLength is how many bytes of a header a Source retains.
const MaxHeaderLength = 100

// maxNameLength is the same for the name of a user, token, rule namespace or rule group.
const maxNameLength = 255

type sourceKey struct{}

// SourceOf returns the source of the queries that run under ctx.
func SourceOf(ctx context.Context) Source {
	s, _ := ctx.Value(sourceKey{}).(Source)
	return s
}

// WithClient adds a request's address and headers to its source.
func WithClient(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		header := func(name string) string { return human.Truncate(r.Header.Get(name), MaxHeaderLength) }
		s := SourceOf(r.Context())
		s.Client, s.Agent = r.RemoteAddr, header("User-Agent")
		s.Dashboard, s.Panel = header("X-Dashboard-Uid"), header("X-Panel-Id")
		s.GrafanaRule, s.ForwardedFor = header("X-Rule-Uid"), ForwardedFor(r.Header)
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), sourceKey{}, s)))
	})
}

// ForwardedFor returns the addresses that a request claims to have come from, for display only. Each proxy appends to the list,
// so a long one loses its start, which the client controls.
func ForwardedFor(h http.Header) string {
	list := strings.Join(h.Values("X-Forwarded-For"), ", ")
	if len(list) > MaxHeaderLength {
		list = "…" + list[len(list)-MaxHeaderLength:]
	}
	return strings.ToValidUTF8(list, "")
}

// WithCaller adds the name of a user or a token to the source.
func WithCaller(ctx context.Context, user, token string) context.Context {
	if user == "" && token == "" {
		return ctx
	}
	s := SourceOf(ctx)
	s.User, s.Token = human.Truncate(user, maxNameLength), human.Truncate(token, maxNameLength)
	return context.WithValue(ctx, sourceKey{}, s)
}

// WithRuleGroup adds one of the node's rule groups to the source.
func WithRuleGroup(ctx context.Context, namespace, group string) context.Context {
	s := SourceOf(ctx)
	s.RuleGroup = human.Truncate(namespace, maxNameLength) + ";" + human.Truncate(group, maxNameLength)
	return context.WithValue(ctx, sourceKey{}, s)
}

// owner returns the part of s to which a query's cost is attributed.
func (s *Source) owner() Source {
	switch {
	case s.RuleGroup != "":
		return Source{RuleGroup: s.RuleGroup}
	case s.GrafanaRule != "":
		return Source{GrafanaRule: s.GrafanaRule}
	case s.Dashboard != "":
		return Source{Dashboard: s.Dashboard, Panel: s.Panel}
	case s.User != "" || s.Token != "":
		return Source{User: s.User, Token: s.Token}
	}
	host, _, _ := net.SplitHostPort(s.Client) // The port differs for each connection.
	return Source{Client: host, Agent: s.Agent, ForwardedFor: s.ForwardedFor}
}

// withoutForwardedFor turns an owner into the key of its sum. A sum shows the latest claimed address, but is not divided by it.
func (s Source) withoutForwardedFor() Source {
	s.ForwardedFor = ""
	return s
}

// LogAttributes returns the fields that are set, as arguments for a logger.
func (s Source) LogAttributes() (attributes []any) {
	for _, field := range [][2]string{
		{"user", s.User}, {"token", s.Token}, {"dashboard", s.Dashboard}, {"panel", s.Panel}, {"rule_group", s.RuleGroup},
		{"grafana_rule", s.GrafanaRule}, {"client", s.Client}, {"user_agent", s.Agent}, {"forwarded_for", s.ForwardedFor},
	} {
		if field[1] != "" {
			attributes = append(attributes, slog.String(field[0], field[1]))
		}
	}
	return attributes
}
