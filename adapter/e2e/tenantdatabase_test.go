package e2e

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"herringbone/internal/tier"
)

const databaseAdvice = `set it to "default"; to select what was written to that database, add WHERE "db" = 'it''s'`

// waysToNameDatabase returns the context and the ticket of a Flight call, with the database in a header or in the ticket.
func waysToNameDatabase(ctx context.Context, database string) map[context.Context]string {
	const ticket = `{"database":%q,"sql_query":"SELECT 1"}`
	return map[context.Context]string{
		ctx: fmt.Sprintf(ticket, database),
		metadata.AppendToOutgoingContext(ctx, "database", database): fmt.Sprintf(ticket, ""),
	}
}

// Flight SQL rejects a database that it cannot honour. The PostgreSQL port ignores it, because clients fill one in.
func TestDatabaseWithoutTenants(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newClientNode(t, "", "")
	n.startReady()
	c := connectFlight(t, n, insecure.NewCredentials())
	for ctx, ticket := range waysToNameDatabase(t.Context(), "it's") {
		_, _, err := c.read(ctx, []byte(ticket))
		if wantCode(t, err, codes.InvalidArgument); !strings.Contains(fmt.Sprint(err), databaseAdvice) {
			t.Errorf("%s: the error lacks the advice: %v", ticket, err)
		}
	}
	for _, database := range []string{"", "default"} {
		for ctx, ticket := range waysToNameDatabase(t.Context(), database) {
			if got := c.warnings(ctx, ticket); len(got) > 0 {
				t.Errorf("%s: got the warnings %q", ticket, got)
			}
		}
	}
	if _, err := connectPgx(t, n.dsn("alice", "")).Exec(t.Context(), "SELECT 1"); err != nil {
		t.Errorf("PostgreSQL port: %v", err)
	}
}

func TestExplicitOffIgnoresFlightDatabase(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newClientNode(t, "", "tenants: {mode: off}")
	n.startReady()
	c := connectFlight(t, n, insecure.NewCredentials())
	const ignored = `database "it's" is ignored, because in a query it selects the tenant, and multi-tenancy is disabled; ` + databaseAdvice
	for ctx, ticket := range waysToNameDatabase(t.Context(), "it's") {
		if got := c.warnings(ctx, ticket); !slices.Equal(got, []string{strconv.Quote(ignored)}) {
			t.Errorf("%s: got the warnings %q, want %q", ticket, got, ignored)
		}
	}
}
