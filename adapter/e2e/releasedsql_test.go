package e2e

import (
	"errors"
	"net/http"
	"net/url"
	"strings"
	"testing"
)

// upgradeSteps changes the SQL statements of earlier releases as their users must, so that the results stay the same.
var upgradeSteps = strings.NewReplacer(
	", increase FROM", ", increase_within AS increase FROM",
	`SELECT * FROM "requests_total@1h"`, `SELECT * RENAME (increase_within AS increase) FROM "requests_total@1h"`,
	// One of two series was dropped, and these statements silently left it out, or the other one.
	"FROM cpu GROUP BY", "FROM cpu WHERE cluster = 'us' GROUP BY",
	`FROM "cpu@1h" GROUP BY`, `FROM "cpu@1h" WHERE cluster = 'eu' GROUP BY`,
)

// countsDroppedSamples returned 0 in an earlier release.
const countsDroppedSamples = "SELECT count(*) FROM requests_total"

// request repeats the request on a node. It returns false if that has failed, as it must.
func (r releasedResponse) request(t *testing.T, n *runningNode) (body string, ok bool) {
	t.Helper()
	client := n.withToken(r.Token)
	query, isSQL := strings.CutPrefix(r.Path, "/api/v1/sql?")
	if !isSQL {
		return client.mustDo(http.MethodGet, r.Path, "", ""), true
	}
	values, err := url.ParseQuery(query)
	if err != nil {
		t.Fatal(err)
	}
	if values.Get("query") == countsDroppedSamples {
		_, err := client.get(r.Path)
		if !errors.As(err, new(*answerError)) || !strings.Contains(err.Error(), "dropped raw samples") {
			t.Errorf("%s: got the error %v", r.Path, err)
		}
		return "", false
	}
	values.Set("query", upgradeSteps.Replace(values.Get("query")))
	return client.mustDo(http.MethodGet, "/api/v1/sql?"+values.Encode(), "", ""), true
}
