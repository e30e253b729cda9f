package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/alecthomas/kingpin/v2"
	"github.com/prometheus/common/model"
	"go.yaml.in/yaml/v3"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/adapter/offline"
	"herringbone/adapter/terminal"
	"herringbone/storage/series"
)

// tenantCommands are herringbone tenant and herringbone token.
type tenantCommands struct {
	commands map[string]func(context.Context, io.Writer) error // All but first and mode, by their full names.
	first    *kingpin.CmdClause
	mode     *kingpin.CmdClause

	connection connection
	name       string
	settings   []string
	token      access.NewToken
	tenants    []string
	rights     []string
	id         string
	newMode    string
	outputFile string
	yes        bool
	confirm    bool
	allSeries  bool
	expires    bool // Whether --expires-in was given.
}

func (c *tenantCommands) register(app *kingpin.Application) {
	c.commands = map[string]func(context.Context, io.Writer) error{}
	add := func(group *kingpin.CmdClause, name, help string, run func(context.Context, io.Writer) error) *kingpin.CmdClause {
		command := group.Command(name, help)
		c.connection.register(command)
		c.commands[command.FullCommand()] = run
		return command
	}
	named := func(command *kingpin.CmdClause) *kingpin.CmdClause {
		command.Arg("name", "Tenant name.").Required().StringVar(&c.name)
		return command
	}
	const settings = "Settings as key=value, e.g. retention=90d. A value can be JSON, and null removes the setting."
	tenant := app.Command("tenant", "Manage tenants and their settings.")
	add(tenant, "list", "List tenants.", c.listTenants)
	named(add(tenant, "create", "Create a tenant.", c.createTenant)).Arg("settings", settings).StringsVar(&c.settings)
	named(add(tenant, "show", "Show a tenant's settings.", c.showTenant))
	set := named(add(tenant, "set", "Change a tenant's settings.", c.setTenant))
	set.Arg("settings", settings).Required().StringsVar(&c.settings)
	set.Flag("confirm", "Allow the change to expire more than retention.max_share of the tenant's data. It still waits for retention.delay.").BoolVar(&c.confirm)
	named(add(tenant, "delete", "Permanently delete a tenant, including its samples and settings, and revoke its tokens.", c.deleteTenant)).
		Flag("yes", "Do not ask for confirmation. The command only asks on a terminal.").BoolVar(&c.yes)
	c.mode = tenant.Command("mode", "Show or change the tenant mode of the store, by accessing the catalog directly. Running nodes adopt a change within 10 seconds.")
	c.mode.Arg("mode", "New mode: token, header or off. With off, requests need no token or header and belong to the default tenant.").EnumVar(&c.newMode, "token", "header", "off")

	token := app.Command("token", "Manage access tokens. Requests need a token when tenants.mode is token.")
	create := add(token, "create", "Create a token and print it. The token is shown only once.", c.createToken)
	create.Arg("name", "Token name.").Required().StringVar(&c.token.Name)
	create.Flag("tenant", "Tenant that the token can access. Repeatable.").StringsVar(&c.tenants)
	create.Flag("operator", "Create an operator token: an administrator token that can access every tenant.").BoolVar(&c.token.Operator)
	create.Flag("right", "Permission to grant: write, read, delete, rules or admin. Repeatable.").PlaceHolder("PERMISSION").Required().StringsVar(&c.rights)
	create.Flag("selector", `Restrict the token to the series that match this selector, e.g. '{namespace="shop"}'. Repeatable: a series must match at least one. Defaults to the selectors of the token that creates it.`).PlaceHolder("SELECTOR").StringsVar(&c.token.Selectors)
	create.Flag("expires-in", "Lifetime of the token, e.g. 90d. By default, the token is valid until it is revoked. It never outlives the token that creates it.").PlaceHolder("DURATION").IsSetByUser(&c.expires).StringVar(&c.token.ExpiresIn)
	add(token, "list", "List tokens.", c.listTokens)
	change := add(token, "set", "Replace the selectors of a token, which keeps its secret. All nodes apply them within 10 seconds.", c.setTokenSelectors)
	change.Arg("id", "Token ID or unique name, as shown by herringbone token list.").Required().StringVar(&c.id)
	change.Flag("selector", "Restrict the token to the series that match this selector. Repeatable: a series must match at least one.").PlaceHolder("SELECTOR").StringsVar(&c.token.Selectors)
	change.Flag("all-series", "Remove the selectors, so that the token can access all series of its tenants.").BoolVar(&c.allSeries)
	add(token, "revoke", "Revoke a token. All nodes reject it within 10 seconds.", c.revokeToken).
		Arg("id", "Token ID or unique name, as shown by herringbone token list.").Required().StringVar(&c.id)
	c.first = token.Command("first", "Create an operator token by writing directly to the catalog. Use it for initial setup or to regain access. The server can be running.")
	for _, command := range []*kingpin.CmdClause{create, c.first} {
		command.Flag("output-file", "Write the token to this new file, which only its owner can read, instead of printing it.").PlaceHolder("FILE").StringVar(&c.outputFile)
	}
}

// firstToken prints a new token of an operator.
func firstToken(ctx context.Context, f flags, cfg config.Config, stdout io.Writer) error {
	text, err := offline.CreateOperatorToken(ctx, cfg, f.DataDir, "first")
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(stdout, text)
	return err
}

// runMode is herringbone tenant mode.
func (c *tenantCommands) runMode(ctx context.Context, f flags, cfg config.Config, stdout io.Writer) error {
	if c.newMode == "" {
		mode, err := offline.TenantMode(ctx, cfg, f.DataDir)
		if err == nil {
			_, err = fmt.Fprintln(stdout, mode)
		}
		return err
	}
	mode, err := access.ParseMode(c.newMode)
	if err != nil {
		return err
	}
	old, err := offline.TenantMode(ctx, cfg, f.DataDir)
	if err != nil { // Setting the mode can repair that.
		old = access.ByToken
	}
	if err := offline.SetTenantMode(ctx, cfg, f.DataDir, mode); err != nil {
		return err
	}
	switch {
	case mode == access.Off && old != access.Off:
		fmt.Fprintln(os.Stderr, "Warning: requests need no token, and samples that other tenants still send without X-Scope-OrgID will be permanently merged into the default tenant.")
	case mode == access.ByHeader && old == access.ByToken:
		fmt.Fprintln(os.Stderr, "Warning: tokens no longer protect data. Unless a proxy sets the header, any client can access any tenant.")
	}
	next := fmt.Sprintf("Set tenants.mode to %s in", mode)
	switch mode {
	case access.Off:
		next = "Remove tenants.mode and any tokens block from"
	case access.ByHeader:
		next = "Set tenants.mode to header, and keep only operator tokens, in"
	}
	_, err = fmt.Fprintf(stdout, "The tenant mode is now %s. Running nodes adopt it within 10 seconds. %s their configuration files before they restart.\n", mode, next)
	return err
}

const (
	tenantsPath = "/api/v1/admin/tenants"
	tokensPath  = "/api/v1/admin/tokens"
)

func tenantPath(name string) string { return tenantsPath + "/" + url.PathEscape(name) }

func (c *tenantCommands) listTenants(ctx context.Context, out io.Writer) error {
	var list []access.TenantView
	if err := c.connection.call(ctx, http.MethodGet, tenantsPath, nil, &list); err != nil {
		return err
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "TENANT\tCREATED\tTOKENS\tSETTINGS")
	for _, t := range list {
		fmt.Fprintf(w, "%s\t%s\t%d\t%s\n", t.Name, date(t.Created), t.Tokens, t.Settings)
	}
	return w.Flush()
}

// date is a time of the API for people.
func date(seconds int64) string {
	if seconds == 0 {
		return "-"
	}
	return time.Unix(seconds, 0).UTC().Format(time.DateOnly)
}

// settingsOf makes an object of key=value, where a key may have points between its parts.
func settingsOf(list []string) (map[string]any, error) {
	all := map[string]any{}
	for _, text := range list {
		key, value, found := strings.Cut(text, "=")
		if !found || key == "" {
			return nil, fmt.Errorf("invalid setting %q: expected key=value", text)
		}
		var parsed any
		if err := yaml.Unmarshal([]byte(value), &parsed); err != nil {
			return nil, fmt.Errorf("%s: %w", key, err)
		}
		if parsed == nil && strings.TrimSpace(value) != "null" && strings.TrimSpace(value) != "~" {
			return nil, fmt.Errorf("%[1]s has an empty value: to remove the setting, use %[1]s=null", key)
		}
		parts := strings.Split(key, ".")
		section := all
		for _, part := range parts[:len(parts)-1] {
			inner, ok := section[part].(map[string]any)
			if !ok {
				inner = map[string]any{}
				section[part] = inner
			}
			section = inner
		}
		section[parts[len(parts)-1]] = parsed
	}
	return all, nil
}

func (c *tenantCommands) createTenant(ctx context.Context, out io.Writer) error {
	settings, err := settingsOf(c.settings)
	if err != nil {
		return err
	}
	return c.show(ctx, out, http.MethodPost, tenantsPath, map[string]any{"name": c.name, "settings": settings})
}

func (c *tenantCommands) showTenant(ctx context.Context, out io.Writer) error {
	return c.show(ctx, out, http.MethodGet, tenantPath(c.name), nil)
}

func (c *tenantCommands) setTenant(ctx context.Context, out io.Writer) error {
	settings, err := settingsOf(c.settings)
	if err != nil {
		return err
	}
	body := map[string]any{"settings": settings}
	if c.confirm { // Older nodes reject the field.
		body["confirm"] = true
	}
	return c.show(ctx, out, http.MethodPatch, tenantPath(c.name), body)
}

// show prints the tenant that a call answers.
func (c *tenantCommands) show(ctx context.Context, out io.Writer, method, path string, body any) error {
	var t access.TenantView
	if err := c.connection.call(ctx, method, path, body, &t); err != nil {
		return err
	}
	settings, _ := config.StoredTenantSettings(t.Settings) // The node reports settings that it cannot read.
	for _, warning := range settings.Warnings() {
		fmt.Fprintf(os.Stderr, "Warning: %s.\n", warning)
	}
	shown := struct {
		Tenant, Created string
		Tokens          int
		Settings        map[string]any
	}{string(t.Name), date(t.Created), t.Tokens, nil}
	if err := yaml.Unmarshal(t.Settings, &shown.Settings); err != nil { // JSON is YAML.
		return err
	}
	text, err := yaml.Marshal(shown)
	if err == nil {
		_, err = out.Write(text)
	}
	return err
}

// confirmDelete returns nil if the user types the tenant's name.
func confirmDelete(ctx context.Context, name string, in io.Reader, prompt io.Writer) error {
	fmt.Fprintf(prompt, "This permanently deletes tenant %s with all of its samples and tokens. Type its name to confirm: ", name)
	typed := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(in).ReadString('\n') // An error leaves the line unconfirmed.
		typed <- strings.TrimSpace(line)
	}()
	select {
	case <-ctx.Done():
	case line := <-typed:
		if line == name {
			return nil
		}
	}
	return errors.New("not confirmed; nothing was deleted")
}

func (c *tenantCommands) deleteTenant(ctx context.Context, out io.Writer) error {
	if !c.yes && terminal.IsTerminal(os.Stdin) && terminal.IsTerminal(os.Stderr) {
		if err := confirmDelete(ctx, c.name, os.Stdin, os.Stderr); err != nil {
			return err
		}
	}
	var t access.TenantView
	if err := c.connection.call(ctx, http.MethodDelete, tenantPath(c.name), nil, &t); err != nil {
		return err
	}
	_, err := fmt.Fprintf(out, "Deleted the tenant. The delete request ID is %s.\n", t.Receipt)
	return err
}

func (c *tenantCommands) createToken(ctx context.Context, out io.Writer) error {
	if c.expires && c.token.ExpiresIn == "" {
		return errors.New("--expires-in has an empty value: specify a duration such as 90d, or omit the flag for a token that does not expire")
	}
	for _, t := range c.tenants {
		c.token.Tenants = append(c.token.Tenants, series.Tenant(t))
	}
	for _, list := range c.rights {
		for right := range strings.SplitSeq(list, ",") {
			c.token.Permissions = append(c.token.Permissions, access.Permission(strings.TrimSpace(right)))
		}
	}
	var t access.TokenView
	if err := c.connection.call(ctx, http.MethodPost, tokensPath, c.token, &t); err != nil {
		return err
	}
	// Both times come from the node's clock. Without --expires-in, any expiry differs from the request.
	requested, unset := model.ParseDuration(c.token.ExpiresIn)
	if t.Expires != 0 && (unset != nil || t.Expires-t.Created < int64(time.Duration(requested)/time.Second)) {
		fmt.Fprintf(os.Stderr, "Warning: the token expires at %s, because it cannot outlive the token that created it.\n",
			time.Unix(t.Expires, 0).UTC().Format(time.RFC3339))
	}
	_, err := fmt.Fprintln(out, t.Text)
	return err
}

func (c *tenantCommands) listTokens(ctx context.Context, out io.Writer) error {
	var list []access.TokenView
	if err := c.connection.call(ctx, http.MethodGet, tokensPath, nil, &list); err != nil {
		return err
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	header := "ID\tNAME\tTENANTS\tPERMISSIONS\tCREATED\tEXPIRES\tSELECTORS"
	hasCreators := slices.ContainsFunc(list, func(t access.TokenView) bool { return t.CreatedBy != "" })
	if hasCreators { // Scripts that read the selectors to the end of the line keep working in a store without single sign-on.
		header += "\tCREATED BY"
	}
	fmt.Fprintln(w, header)
	for _, t := range list {
		of := "operator"
		if !t.Operator {
			of = joined(t.Tenants)
		}
		fmt.Fprintf(w, "%s\t%q\t%s\t%s\t%s\t%s\t%s", t.ID, t.Name, of, joined(t.Permissions), date(t.Created), expiry(t.Expires, time.Now()), cmp.Or(strings.Join(t.Selectors, " or "), "-"))
		if hasCreators {
			fmt.Fprintf(w, "\t%q", t.CreatedBy)
		}
		fmt.Fprintln(w)
	}
	return w.Flush()
}

// expiry is the EXPIRES column. It has no space, so that scripts can split a row.
func expiry(seconds int64, now time.Time) string {
	if seconds != 0 && seconds <= now.Unix() {
		return date(seconds) + "(expired)"
	}
	return date(seconds)
}

func joined[T ~string](list []T) string {
	texts := make([]string, len(list))
	for i, v := range list {
		texts[i] = string(v)
	}
	return strings.Join(texts, ",")
}

func (c *tenantCommands) revokeToken(ctx context.Context, out io.Writer) error {
	id, err := c.tokenID(ctx)
	if err != nil {
		return err
	}
	var t access.TokenView
	if err := c.connection.call(ctx, http.MethodDelete, tokensPath+"/"+url.PathEscape(id), nil, &t); err != nil {
		return err
	}
	warnAboutToken(t)
	_, err = fmt.Fprintf(out, "Revoked token %q.\n", t.Name)
	return err
}

func warnAboutToken(t access.TokenView) {
	if t.Warning != "" {
		fmt.Fprintf(os.Stderr, "Warning: %s.\n", t.Warning)
	}
}

func (c *tenantCommands) setTokenSelectors(ctx context.Context, out io.Writer) error {
	if c.allSeries == (len(c.token.Selectors) > 0) {
		return errors.New("specify either --selector or --all-series")
	}
	id, err := c.tokenID(ctx)
	if err != nil {
		return err
	}
	var t access.TokenView
	if err := c.connection.call(ctx, http.MethodPatch, tokensPath+"/"+url.PathEscape(id), map[string]any{"selectors": c.token.Selectors}, &t); err != nil {
		return err
	}
	warnAboutToken(t)
	_, err = fmt.Fprintf(out, "Token %q can now access %s.\n", t.Name, cmp.Or(strings.Join(t.Selectors, " or "), "all series"))
	return err
}

// tokenID resolves the argument of token set and token revoke, which is an ID or a name.
func (c *tenantCommands) tokenID(ctx context.Context) (string, error) {
	var list []access.TokenView
	if err := c.connection.call(ctx, http.MethodGet, tokensPath, nil, &list); err != nil {
		return "", err
	}
	var named []string
	for _, t := range list {
		if t.ID == c.id {
			return t.ID, nil
		}
		if t.Name == c.id {
			named = append(named, t.ID)
		}
	}
	switch len(named) {
	case 0:
		return c.id, nil // The node reports that it is unknown.
	case 1:
		return named[0], nil
	}
	return "", fmt.Errorf("several tokens are named %q: specify one of the IDs %s", c.id, strings.Join(named, ", "))
}

// withOutputFile runs a command with its output in a new private file, or on stdout if name is "". It creates the
// file first, so that no token is issued that cannot be saved.
func withOutputFile(name string, stdout io.Writer, run func(io.Writer) error) error {
	if name == "" {
		return run(stdout)
	}
	f, err := createPrivateFile(name)
	if err != nil {
		return fmt.Errorf("--output-file: %w", err)
	}
	if err = errors.Join(run(f), f.Close()); err != nil {
		_ = os.Remove(name) // It holds no token.
	}
	return err
}

// createPrivateFile creates a file that only this user can access. It also accepts such a file if it is empty: a command
// cannot remove its output file if it is killed, or after it has switched to the owner of the data directory.
func createPrivateFile(name string) (*os.File, error) {
	f, exists := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if !errors.Is(exists, os.ErrExist) {
		return f, exists
	}
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_APPEND|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, exists
	}
	if info, err := f.Stat(); err == nil && info.Mode() == 0o600 && info.Size() == 0 {
		if stat := info.Sys().(*syscall.Stat_t); int(stat.Uid) == os.Geteuid() && stat.Nlink == 1 {
			return f, nil
		}
	}
	return nil, errors.Join(exists, f.Close())
}

// call asks a node and reads the data of its answer.
func (c *connection) call(ctx context.Context, method, path string, body, data any) error {
	client, err := c.client() // Validates the URL.
	if err != nil {
		return err
	}
	address, err := url.JoinPath(c.url, "/")
	if err != nil {
		return fmt.Errorf("--url: %w", err)
	}
	text, err := json.Marshal(body)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(address, "/")+path, bytes.NewReader(text))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	answer, err := client.Do(req)
	if err != nil {
		return err
	}
	defer answer.Body.Close() // Only read.
	if answer.StatusCode == http.StatusNoContent && data == nil {
		return nil
	}
	text, err = io.ReadAll(answer.Body)
	if err != nil {
		return fmt.Errorf("read response from %s: %w", redactURL(c.url), err)
	}
	var envelope struct {
		Error string
		Data  json.RawMessage
	}
	if err := json.Unmarshal(text, &envelope); err != nil || answer.StatusCode != http.StatusOK {
		if envelope.Error == "" {
			envelope.Error = strings.TrimSpace(string(text[:min(len(text), 500)]))
		}
		return fmt.Errorf("%s returned %s: %s", redactURL(c.url), answer.Status, envelope.Error)
	}
	return json.Unmarshal(envelope.Data, data)
}
