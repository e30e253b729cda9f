package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"time"
)

const pagerConfig = `
route: {receiver: pager, group_by: ['...'], group_wait: 0s, group_interval: 1s}
receivers: [{name: pager, webhook_configs: [{url: %q, send_resolved: true}]}]
`

// pager records the notifications of a real Alertmanager, which also resolves alerts that are not renewed in time.
// It identifies an alert by its labels "name" and "group", and expects each name from every rule group.
type pager struct {
	t            *testing.T
	alertmanager *server
	groups       int

	mu      sync.Mutex
	history map[pagedAlert][]string // The changes between "firing" and "resolved".
}

type pagedAlert struct{ Name, Group string }

func startPager(t *testing.T, groups int) *pager {
	p := &pager{t: t, groups: groups, history: map[pagedAlert][]string{}}
	webhook := httptest.NewServer(p)
	t.Cleanup(webhook.Close)
	address := freeAddress(t)
	p.alertmanager = newServer(t, "alertmanager", "prometheus-alertmanager", address, "--web.listen-address="+address, "--cluster.listen-address=",
		"--storage.path="+t.TempDir(), "--config.file="+tempRuleFile(t, fmt.Sprintf(pagerConfig, webhook.URL)))
	p.alertmanager.startReady()
	return p
}

func (p *pager) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var notification struct {
		Status       string
		CommonLabels pagedAlert
	}
	if err := json.NewDecoder(r.Body).Decode(&notification); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	alert := notification.CommonLabels
	p.history[alert] = slices.Compact(append(p.history[alert], notification.Status))
}

func (p *pager) historyOf(name string, group int) []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.history[pagedAlert{name, fmt.Sprint(group)}])
}

// await waits until status is the latest notification of the alerts in every group.
func (p *pager) await(status string, names ...string) {
	p.t.Helper()
	await(p.t, fmt.Sprint(names, " to be ", status), outagePatience, func() error {
		for _, name := range names {
			for group := range p.groups {
				if got := p.historyOf(name, group); len(got) == 0 || got[len(got)-1] != status {
					return fmt.Errorf("%s of group %d has the notifications %v", name, group, got)
				}
			}
		}
		return nil
	})
	p.t.Logf("%s: %v %s", time.Now().Format(time.TimeOnly), names, status)
}

// wantHistory checks all notifications of an alert so far, in every group.
func (p *pager) wantHistory(name string, want ...string) {
	p.t.Helper()
	for group := range p.groups {
		if got := p.historyOf(name, group); !slices.Equal(got, want) {
			p.t.Errorf("%s of group %d has the notifications %v, want %v", name, group, got, want)
		}
	}
}
