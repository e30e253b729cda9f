// Package notify discovers Alertmanagers and delivers alerts to them, with retries. It knows nothing about rules or tenants.
package notify
