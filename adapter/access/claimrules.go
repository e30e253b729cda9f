package access

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/promql"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// This file turns the claims of an OpenID Connect token into grants. It does no I/O.

// Grant is a set of permissions for the series of one tenant, or for the whole store.
type Grant struct {
	Tenant      series.Tenant `json:"tenant,omitempty"`
	Operator    bool          `json:"operator,omitempty"`
	Permissions []Permission  `json:"permissions"`
	Selectors   []string      `json:"selectors,omitempty"` // nil means all series.
}

// ClaimRule gives a Grant to the tokens whose claims match. In the grant's tenant and selectors, $1 to $9 stand for
// the groups of a pattern.
type ClaimRule struct {
	Claims map[string]string // Anchored regular expressions by claim. All must match.
	Grant
}

// placeholder matches $1 and ${1}.
var placeholder = regexp.MustCompile(`\$([1-9])|\$\{([1-9])\}`)

// claimRule is a ClaimRule that has been checked.
type claimRule struct {
	ClaimRule
	patterns  map[string]*regexp.Regexp
	selectors [][]*labels.Matcher // Their values still have placeholders.
	captures  string              // The claim whose groups the placeholders refer to, or "" if there are none.
}

func compileRule(r ClaimRule) (*claimRule, error) {
	if err := r.Grant.validate(); err != nil {
		return nil, err
	}
	if len(r.Claims) == 0 {
		return nil, errors.New(`claims is required; to match every user of the issuer, use {sub: ".+"}`)
	}
	c := &claimRule{ClaimRule: r, patterns: map[string]*regexp.Regexp{}}
	for name, pattern := range r.Claims {
		if _, err := regexp.Compile(pattern); err != nil { // On its own, so that it cannot escape the anchors.
			return nil, fmt.Errorf("claims.%s: %w", name, err)
		}
		anchored, err := regexp.Compile("^(?:" + pattern + ")$")
		if err != nil || pattern == "" {
			return nil, fmt.Errorf("claims.%s must be a regular expression that is not empty", name)
		}
		c.patterns[name] = anchored
	}
	for _, text := range r.Selectors {
		f, err := promql.ParseFilter([]string{text})
		if err != nil {
			return nil, fmt.Errorf("selectors: %w", err)
		}
		c.selectors = append(c.selectors, f.Matchers()[0])
	}
	return c, c.checkPlaceholders()
}

func (g Grant) validate() error {
	unknown := slices.IndexFunc(g.Permissions, func(p Permission) bool { return !slices.Contains(AllPermissions, p) })
	switch {
	case g.Operator == (g.Tenant != ""):
		return errors.New("specify either tenant or operator: true")
	case unknown >= 0:
		return fmt.Errorf("unknown permission %.40q: must be one of %s", g.Permissions[unknown], permissionNames())
	case len(g.Permissions) == 0:
		return fmt.Errorf("permissions must have at least one of %s", permissionNames())
	case g.Selectors == nil:
		return nil
	case len(g.Selectors) == 0:
		return errors.New("selectors must not be empty; omit it to allow all series")
	case g.Operator:
		return errors.New("a rule with operator: true cannot have selectors")
	case slices.Contains(g.Permissions, Rules):
		return errors.New("a rule with selectors cannot have the rules permission, because recording and alerting rules can access all series of a tenant")
	}
	return nil
}

var namedPlaceholder = regexp.MustCompile(`\$[{\w]`)

// checkPlaceholders sets c.captures.
func (c *claimRule) checkPlaceholders() error {
	templates := []string{string(c.Tenant)}
	for _, m := range slices.Concat(c.selectors...) {
		negative := m.Type == labels.MatchNotEqual || m.Type == labels.MatchNotRegexp
		if placeholder.MatchString(m.Name) || negative && placeholder.MatchString(m.Value) {
			// A user with two values would get "not a, or not b", which is everything.
			return fmt.Errorf("selectors: %s: a group can be used only in the value of a matcher with = or =~", m)
		}
		templates = append(templates, m.Value)
	}
	highest := 0
	for _, template := range templates {
		if namedPlaceholder.MatchString(placeholder.ReplaceAllString(template, "")) {
			return fmt.Errorf("%q: refer to the groups of a pattern as $1 to $9", template)
		}
		for _, use := range placeholder.FindAllString(template, -1) {
			highest = max(highest, groupNumber(use))
		}
	}
	var withGroups []string
	for name, pattern := range c.patterns {
		if pattern.NumSubexp() > 0 {
			withGroups = append(withGroups, name)
		}
	}
	if highest > 0 {
		if len(withGroups) != 1 || c.patterns[withGroups[0]].NumSubexp() < highest {
			return fmt.Errorf("$%d requires that exactly one of the patterns in claims has groups, and at least %[1]d; write other parentheses as (?:...)", highest)
		}
		c.captures = withGroups[0]
	}
	_, err := c.fill(slices.Repeat([]string{"x"}, highest+1))
	return err
}

func groupNumber(use string) int { return int(strings.Trim(use, "${}")[0] - '0') }

// grants returns what the rule gives to a token: nothing, one grant, or one for each matching value of a list.
func (c *claimRule) grants(claims map[string]any) (grants []Grant) {
	for name, pattern := range c.patterns {
		if !slices.ContainsFunc(claimValues(claims, name), pattern.MatchString) {
			return nil
		}
	}
	matches := [][]string{nil}
	if c.captures != "" {
		matches = nil
		for _, value := range claimValues(claims, c.captures) {
			if groups := c.patterns[c.captures].FindStringSubmatch(value); groups != nil {
				matches = append(matches, groups)
			}
		}
	}
	for _, groups := range matches {
		if g, err := c.fill(groups); err == nil { // Otherwise this value grants nothing.
			grants = append(grants, g)
		}
	}
	return grants
}

// fill replaces the placeholders. The selectors have already been parsed, and a group is quoted in a regular expression,
// so a claim can only ever be a literal part of one label value.
func (c *claimRule) fill(groups []string) (Grant, error) {
	emptyGroup := false
	replace := func(template string, quote func(string) string) string {
		return placeholder.ReplaceAllStringFunc(template, func(use string) string {
			group := groups[groupNumber(use)]
			emptyGroup = emptyGroup || group == ""
			return quote(group)
		})
	}
	literal := func(s string) string { return s }
	quoted := func(s string) string { return "(?:" + strings.ReplaceAll(regexp.QuoteMeta(s), "-", `\-`) + ")" }

	g := Grant{Operator: c.Operator, Permissions: c.Permissions}
	if !c.Operator {
		tenant, err := series.ParseTenant(replace(string(c.Tenant), literal))
		if err != nil {
			return g, fmt.Errorf("tenant: %w", err)
		}
		g.Tenant = tenant
	}
	var selectors [][]*labels.Matcher
	for _, template := range c.selectors {
		var selector []*labels.Matcher
		for _, m := range template {
			quote := literal
			if m.Type == labels.MatchRegexp {
				quote = quoted
			}
			filled, err := labels.NewMatcher(m.Type, m.Name, replace(m.Value, quote))
			if err != nil {
				return g, fmt.Errorf("selectors: %w", err)
			}
			selector = append(selector, filled)
		}
		selectors = append(selectors, selector)
	}
	if emptyGroup { // {team=""} would match every series without that label.
		return g, errors.New("a group is empty")
	}
	g.Selectors = restrict.New(selectors...).Selectors()
	return g, nil
}

// grantsOf returns what a list of rules gives to a token. Grants that differ only in their selectors are merged.
func grantsOf(rules []*claimRule, claims map[string]any) (merged []Grant) {
	index := map[string]int{}
	for _, rule := range rules {
		for _, g := range rule.grants(claims) {
			key := fmt.Sprint(g.Tenant, g.Permissions, g.Selectors == nil)
			i, found := index[key]
			if !found {
				index[key], merged = len(merged), append(merged, g)
				continue
			}
			merged[i].Selectors = append(merged[i].Selectors, g.Selectors...)
		}
	}
	for i := range merged {
		slices.Sort(merged[i].Selectors)
		merged[i].Selectors = slices.Compact(merged[i].Selectors)
	}
	return merged
}

// claimValues returns the text of a claim, or of each of its elements. OAuth separates scopes with spaces, so each scope
// follows the whole text. No other claim is split, or the group "former sre" would pass for "sre".
func claimValues(claims map[string]any, name string) []string {
	value := findClaim(claims, name)
	isScopes := name == "scope" || name == "scp"
	if text, _ := value.(string); isScopes && strings.Contains(text, " ") {
		return append([]string{text}, strings.FieldsFunc(text, func(r rune) bool { return r == ' ' })...)
	}
	return textsOf(value)
}

// findClaim returns nil if the claim is absent. A dot in the name can select a member of an object, as in
// realm_access.roles, or be a part of a name, as in kubernetes.io.namespace.
func findClaim(claims map[string]any, name string) any {
	if value, found := claims[name]; found {
		return value
	}
	for dot := range len(name) {
		if name[dot] != '.' {
			continue
		}
		if object, found := claims[name[:dot]].(map[string]any); found {
			return findClaim(object, name[dot+1:])
		}
	}
	return nil
}

func textsOf(value any) (texts []string) {
	switch v := value.(type) {
	case string:
		return []string{v}
	case bool:
		return []string{strconv.FormatBool(v)}
	case json.Number:
		return []string{v.String()}
	case []any:
		for _, element := range v {
			texts = append(texts, textsOf(element)...)
		}
	}
	return texts
}

// describeClaims shows a token's values of the claims that rules refer to, for an administrator whose rules do not match.
func describeClaims(rules []*claimRule, claims map[string]any) string {
	const maxValues = 20
	names := map[string]bool{}
	for _, rule := range rules {
		for name := range rule.Claims {
			names[name] = true
		}
	}
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(names)) {
		switch values := textsOf(findClaim(claims, name)); {
		case len(values) == 0:
			parts = append(parts, describeUnusableClaim(claims, name))
		case len(values) > maxValues:
			parts = append(parts, fmt.Sprintf("%s %.100q and %d more", name, values[:maxValues], len(values)-maxValues))
		default:
			parts = append(parts, fmt.Sprintf("%s %.100q", name, values))
		}
	}
	return strings.Join(parts, ", ")
}

// describeUnusableClaim says why a claim has no value that a rule could match.
func describeUnusableClaim(claims map[string]any, name string) string {
	switch value := findClaim(claims, name).(type) {
	case map[string]any:
		return fmt.Sprintf("an object as %s (a rule must select a member, as in %[1]s.NAME)", name)
	case []any:
		if len(value) == 0 {
			return name + " []"
		}
		return fmt.Sprintf("a list without strings as %s", name)
	}
	// Entra ID marks its group overage in either way.
	isReference := findClaim(claims, "_claim_names."+name) != nil
	hasGroups, _ := claims["hasgroups"].(bool)
	switch {
	case name == "groups" && (isReference || hasGroups):
		return "no list of groups, because the user is in too many (group overage): use app roles, or have the provider send only the groups that are assigned to the application"
	case isReference:
		return fmt.Sprintf("only a reference to the claim %s, which Herringbone does not follow", name)
	}
	return "no claim " + name
}
