package config

import (
	"reflect"
	"strings"
)

// Warnings describes settings that are valid but have no effect.
func (c Config) Warnings() (warnings []string) {
	for _, key := range c.Unused() {
		warnings = append(warnings, key+" is deprecated and has no effect: remove it")
	}
	if b, defaults := c.Backup, Default().Backup; b.To == "" && (b.Every != defaults.Every || b.Keep != defaults.Keep) {
		warnings = append(warnings, "backup.every or backup.keep is set, but continuous backup is disabled: set backup.to")
	}
	if c.Tenants.RequireHeader && c.Tenants.Mode == "" {
		warnings = append(warnings, "tenants.require_header is set without tenants.mode, so it has no effect unless the store is already in header mode: set tenants.mode")
	}
	if c.Tenants.RequireHeader && c.Tenants.ExplicitOff() {
		warnings = append(warnings, "tenants.require_header has no effect, because tenants.mode is off")
	}
	return warnings
}

// Unused names the keys that the file has although they have no effect.
func (c Config) Unused() []string { return unused("", reflect.ValueOf(c)) }

func unused(prefix string, section reflect.Value) (keys []string) {
	for i := range section.NumField() {
		f, value := section.Type().Field(i), section.Field(i)
		name, _, _ := strings.Cut(f.Tag.Get("yaml"), ",")
		switch {
		case f.Type.Kind() == reflect.Struct:
			keys = append(keys, unused(prefix+name+".", value)...)
		case isUnused(f) && !value.IsZero():
			keys = append(keys, prefix+name)
		}
	}
	return keys
}

func isUnused(f reflect.StructField) bool { return f.Tag.Get("unused") == "yes" }
