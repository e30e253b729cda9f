package config

import (
	"maps"
	"slices"
	"strconv"

	"github.com/prometheus/common/model"

	"herringbone/storage/limits"
)

func defaultTeamLimitsConfig() TeamLimitsConfig {
	return TeamLimitsConfig{Label: "namespace", MaxTeams: 10_000}
}

// teamLimits returns the zero value if no team has a limit, so that nothing is counted.
func (c TeamLimitsConfig) teamLimits() limits.TeamLimits {
	anyLimit := c.Default > 0
	for _, limit := range c.Overrides {
		anyLimit = anyLimit || limit > 0
	}
	if !anyLimit {
		return limits.TeamLimits{}
	}
	return limits.TeamLimits{Label: c.Label, Default: c.Default, Overrides: c.Overrides, MaxTeams: c.MaxTeams}
}

func (c TeamLimitsConfig) checks() []check {
	const key = "limits.active_series_per_team."
	list := []check{
		{model.UTF8Validation.IsValidLabelName(c.Label), key + "label", "a label name", strconv.Quote(c.Label)},
		{c.Default >= 0, key + "default", "0 or more", c.Default},
		{c.MaxTeams > 0, key + "max_teams", "at least 1", c.MaxTeams},
	}
	for _, value := range slices.Sorted(maps.Keys(c.Overrides)) {
		list = append(list, check{c.Overrides[value] >= 0, key + "overrides." + value, "0 or more", c.Overrides[value]})
	}
	return list
}

// inheritOverrides adds the overrides of the configuration file to a tenant's own, unless they are for another label.
func (c *TeamLimitsConfig) inheritOverrides(file TeamLimitsConfig) {
	if c.Label != file.Label || len(file.Overrides) == 0 {
		return
	}
	merged := maps.Clone(file.Overrides)
	maps.Copy(merged, c.Overrides)
	c.Overrides = merged
}
