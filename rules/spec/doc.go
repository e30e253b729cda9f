// Package spec says what is to be evaluated, and when: it parses and validates rule groups (group.go, expr.go), writes them
// back as YAML (encode.go), and has the settings that a reload can change (settings.go).
//
// Groups come from rule files or from the catalog. The latter are written by tenants, so the cost of parsing them and of
// expanding their templates is limited (limits.go, templatelimit.go).
package spec
