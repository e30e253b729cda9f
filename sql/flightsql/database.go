package flightsql

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"herringbone/sql"
	"herringbone/sql/syntax"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// An InfluxDB 3 client has one database name for writes and queries. A write stores it in a label, but a query uses it as the
// tenant. This file tells the client so. Filtering by the label instead would hide the series that lack it.

// authorize returns the caller's grant. ticketDatabase is from an InfluxDB 3 ticket, or empty.
func (s *service) authorize(ctx context.Context, ticketDatabase string) (*sql.Grant, error) {
	client, err := clientOf(ctx, ticketDatabase)
	if err != nil {
		return nil, err
	}
	grant, err := s.opts.Authorize(series.WithLack(ctx), client)
	switch {
	case client.Tenant == "" || hasTenantHeader(ctx): // The tenant is not from a database name.
	case err != nil:
		err = s.explainRejectedDatabase(ctx, client, err)
	case grant.Tenant == series.DefaultTenant && client.Tenant != string(series.DefaultTenant):
		s.warnOfIgnoredDatabase(ctx, client)
	}
	return grant, err
}

func hasTenantHeader(ctx context.Context) bool {
	return cmp.Or(metadata.ValueFromIncomingContext(ctx, tenantHeader)...) != ""
}

// explainRejectedDatabase adds advice to an error of Authorize, if the database name is its cause.
func (s *service) explainRejectedDatabase(ctx context.Context, client sql.Client, rejection error) error {
	if code, _ := status.Of(rejection); code != http.StatusForbidden && code != http.StatusBadRequest {
		return rejection
	}
	database, tenant := client.Tenant, "the name of your tenant"
	// This reveals nothing: the client could omit the database itself.
	client.Tenant = ""
	if grant, err := s.opts.Authorize(ctx, client); err == nil {
		tenant = strconv.Quote(string(grant.Tenant))
		grant.End()
	} else if code, _ := status.Of(err); code == http.StatusForbidden {
		return rejection
	}
	return fmt.Errorf("%w; in a query, the database selects the tenant, so set it to %s%s", rejection, tenant, s.filterAdvice(database))
}

// warnOfIgnoredDatabase also writes to the server log, because few clients show trailers.
func (s *service) warnOfIgnoredDatabase(ctx context.Context, client sql.Client) {
	warning := fmt.Sprintf("database %.100q is ignored, because in a query it selects the tenant, and multi-tenancy is disabled; set it to %q%s",
		client.Tenant, series.DefaultTenant, s.filterAdvice(client.Tenant))
	_ = grpc.SetTrailer(ctx, metadata.Pairs("warning", strconv.QuoteToASCII(warning))) // It fails only if the call has ended.
	s.ignoredDatabase.Do(func() {
		s.opts.Logger.Warn("a Flight SQL client names a database, but queries the data of all databases", "warning", warning, "client", client.Address)
	})
}

// filterAdvice says how to select the series that were written to a database. It is empty if writes do not store the database.
func (s *service) filterAdvice(database string) string {
	if s.opts.DatabaseLabel == "" {
		return ""
	}
	return fmt.Sprintf("; to select what was written to that database, add WHERE %s = %s",
		syntax.QuoteName(s.opts.DatabaseLabel), syntax.QuoteText(fmt.Sprintf("%.100s", database)))
}
