package access

import (
	"context"
	"net/http"

	"herringbone/internal/human"
	"herringbone/storage/queries"
)

const maxLoggedPath, maxLoggedDetails = 600, 4 << 10

var loggedParameters = []string{"change", "count", "disk", "node", "file", "rule", "start", "end"}

// loggedChange is an administrative request in progress, and its response writer.
type loggedChange struct {
	http.ResponseWriter
	status  int
	details string
}

type loggedChangeKey struct{}

func (c *loggedChange) WriteHeader(status int) {
	c.status = status
	c.ResponseWriter.WriteHeader(status)
}

func (c *loggedChange) Unwrap() http.ResponseWriter { return c.ResponseWriter }

// logChanges writes one line to the server log for each request that may change something. That includes failed ones, which can
// have been applied in part. It omits other parameters than loggedParameters, because they can contain a token.
func (g *Authenticator) logChanges(next http.Handler) http.Handler {
	return queries.WithClient(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet || r.Method == http.MethodHead || r.Method == http.MethodOptions {
			next.ServeHTTP(w, r)
			return
		}
		c := &loggedChange{ResponseWriter: w, status: http.StatusOK}
		defer func() {
			if c.status != http.StatusNotFound && c.status != http.StatusMethodNotAllowed {
				g.LogChange(r.Context(), r.Method+" "+r.URL.Path, c.details, "status", c.status)
			}
		}()
		ctx, query := context.WithValue(r.Context(), loggedChangeKey{}, c), r.URL.Query()
		for _, name := range loggedParameters {
			if query.Has(name) {
				DescribeChange(ctx, name+"="+query.Get(name))
			}
		}
		next.ServeHTTP(c, r.WithContext(ctx))
	}))
}

// DescribeChange adds what the path does not say to the log line of an administrative request. Only the request's own
// goroutine may call it.
func DescribeChange(ctx context.Context, details string) {
	c, _ := ctx.Value(loggedChangeKey{}).(*loggedChange)
	if c == nil || len(c.details) > maxLoggedDetails {
		return
	}
	if c.details != "" {
		c.details += "; "
	}
	c.details += details
}

// LogChange records a change and its caller in the server log. Guard does that for administrative routes.
func (g *Authenticator) LogChange(ctx context.Context, request, details string, outcome ...any) {
	i, err := identityFrom(ctx)
	if err != nil {
		i = &identity{} // The change is logged all the same.
	}
	source := queries.SourceOf(ctx)
	attributes := queries.Source{User: source.User, Token: source.Token}.LogAttributes()
	if i.user != nil {
		attributes = append(attributes, "issuer", i.user.issuer.Connection.Issuer)
	}
	if i.token != nil { // Names need not be unique.
		attributes = append(attributes, "token_id", i.token.ID)
	}
	attributes = append(attributes, "request", human.Truncate(request, maxLoggedPath), "request_tenant", i.requested.String(), "client", source.Client)
	attributes = append(attributes, outcome...)
	if details != "" {
		attributes = append(attributes, "details", human.Truncate(details, maxLoggedDetails))
	}
	g.log().Info("a user requested a change", attributes...)
}
