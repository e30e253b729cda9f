package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/alecthomas/kingpin/v2"
	"github.com/prometheus/common/version"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"herringbone/adapter/terminal"
	"herringbone/adapter/transfer"
	"herringbone/storage/series"
)

// tokenVariable holds a bearer token. It has no flag, because other users can see a command line.
const tokenVariable = "HERRINGBONE_TOKEN"

// connection is how a command reaches a node. Every command sends its requests through client.
type connection struct {
	url          string
	headers      []string
	username     string
	passwordFile string
	tokenFile    string

	caFile, certFile, keyFile string
	skipVerify                bool

	// keepsParameter reports whether the command sends a parameter of the URL with all of its requests. For the others,
	// see dropParameters. If it is nil, the command keeps none.
	keepsParameter func(name string) bool
}

func anyParameter(string) bool { return true }

func isLabelRestriction(parameter string) bool {
	return parameter == "extra_label" || parameter == "extra_filters[]" || parameter == "extra_filters"
}

// dataParameters decide which samples the HTTP API selects, or how it reads, labels and returns them.
var dataParameters = []string{
	"match[]", "match", "start", "end", "max_source_resolution", "partial_response", "accept_partial", "tenant", "db", "bucket", "precision",
	"format", "metric", "timestamp", "time_format", "time_zone", "delimiter", "decimal", "encoding", "short_rows", "spreadsheet",
}

// affectsData reports whether a command would read or write other data without a parameter. The prefix also covers misspellings.
func affectsData(parameter string) bool {
	return strings.HasPrefix(parameter, "extra_") || strings.HasSuffix(parameter, "_column") || slices.Contains(dataParameters, parameter)
}

// dropParameters removes the parameters that the command does not support from c.url, with a warning. It fails if that could drop
// one that affects the data.
func (c *connection) dropParameters(base url.URL) error {
	if base.Fragment != "" {
		return errors.New("invalid --url: the text after # would not be sent; write # as %23")
	}
	parameters, err := url.ParseQuery(base.RawQuery)
	if err != nil {
		return fmt.Errorf("invalid parameters in --url: %w", err)
	}
	for _, name := range slices.Sorted(maps.Keys(parameters)) {
		if c.keepsParameter != nil && c.keepsParameter(name) {
			continue
		}
		if affectsData(name) {
			return fmt.Errorf("this command does not support the parameter %q in --url: remove it, and see --help for an equivalent flag", name)
		}
		fmt.Fprintf(os.Stderr, "Warning: ignoring the parameter %q in --url, which this command does not support.\n", name)
		parameters.Del(name)
		base.RawQuery = parameters.Encode()
		c.url = base.String()
	}
	return nil
}

func (c *connection) register(command *kingpin.CmdClause) {
	c.registerURL(command, "Base URL of the node. The scheme defaults to https with --ca-file or --cert-file, and to http otherwise.").
		Default(strings.TrimPrefix(terminal.DefaultURL, "http://"))
	c.registerCredentials(command)
}

func (c *connection) registerURL(command *kingpin.CmdClause, help string) *kingpin.FlagClause {
	flag := clientFlag(command, "url", help)
	flag.StringVar(&c.url)
	command.Action(func(*kingpin.ParseContext) error { // Runs when all flags are set.
		c.addScheme(os.Stderr)
		return nil
	})
	return flag
}

func (c *connection) registerCredentials(command *kingpin.CmdClause) {
	command.Flag("header", "HTTP header to send with each request, as 'Name: value'. Repeatable.").Short('H').StringsVar(&c.headers)
	command.Flag("username", "Username for basic authentication.").StringVar(&c.username)
	command.Flag("password-file", "File that contains the password for basic authentication.").PlaceHolder("FILE").StringVar(&c.passwordFile)
	command.Flag("bearer-token-file", "File that contains a bearer token. Without other credentials, the token is read from "+tokenVariable+".").PlaceHolder("FILE").StringVar(&c.tokenFile)
	clientFlag(command, "ca-file", "CA certificates that verify the node, instead of the system's.").PlaceHolder("FILE").StringVar(&c.caFile)
	clientFlag(command, "cert-file", "Client certificate for mutual TLS.").PlaceHolder("FILE").StringVar(&c.certFile)
	clientFlag(command, "key-file", "Private key for --cert-file.").PlaceHolder("FILE").StringVar(&c.keyFile)
}

// clientFlag defines a flag that can also be set with an environment variable.
func clientFlag(command *kingpin.CmdClause, name, help string) *kingpin.FlagClause {
	return command.Flag(name, help).Envar(variable(name))
}

// addScheme completes a URL without a scheme: with https if a TLS file is set, and with http otherwise.
func (c *connection) addScheme(stderr io.Writer) {
	if c.url == "" || strings.Contains(c.url, "://") {
		return
	}
	if c.caFile != "" || c.certFile != "" {
		c.url = "https://" + c.url
		return
	}
	c.url = "http://" + c.url
	r, err := http.NewRequest(http.MethodGet, c.url, nil)
	if err != nil || c.authorize(r) != nil {
		return // client reports the error.
	}
	if host := r.URL.Hostname(); r.Header.Get("Authorization") != "" && host != "localhost" && !net.ParseIP(host).IsLoopback() {
		fmt.Fprintf(stderr, "Warning: the URL has no scheme, so credentials are sent to %s without TLS. Start it with https:// or http://.\n", r.URL.Host)
	}
}

// client returns an HTTP client that adds the headers and credentials to each request to the node.
// It has no timeout.
func (c *connection) client() (*http.Client, error) {
	base, err := url.Parse(c.url)
	if err != nil || base.Host == "" {
		return nil, fmt.Errorf("invalid --url %q: expected a URL such as http://127.0.0.1:9201", redactURL(c.url))
	}
	if err := c.dropParameters(*base); err != nil {
		return nil, err
	}
	if err := c.authorize(&http.Request{Header: http.Header{}}); err != nil { // Fail before the first request.
		return nil, err
	}
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.MaxIdleConnsPerHost = 64 // Imports and backups send many requests concurrently.
	if transport.TLSClientConfig, err = c.tlsConfig(); err != nil {
		return nil, err
	}
	return &http.Client{Transport: &authorizingTransport{next: transport, base: base, connection: c}, CheckRedirect: checkRedirect}, nil
}

// redactURL hides the credentials in a URL. Unlike url.URL.Redacted, it also works if the URL is invalid, for example
// because the password contains a character that must be escaped.
func redactURL(address string) string {
	scheme, rest, _ := strings.Cut(address, "://")
	if at := strings.LastIndex(rest, "@"); at >= 0 {
		return scheme + "://xxxxx" + rest[at:]
	}
	return address
}

// checkRedirect rejects a redirect that turns a request into a GET, which could succeed without changing anything.
func checkRedirect(next *http.Request, via []*http.Request) error {
	if first := via[0]; next.Method != first.Method {
		return series.Errorf(series.ErrInvalid, "the %s request was redirected to %s with status %d, which would change it to %s: set --url to the new address",
			first.Method, next.URL.Redacted(), next.Response.StatusCode, next.Method)
	}
	if len(via) >= 10 {
		return series.Errorf(series.ErrInvalid, "stopped after %d redirects", len(via))
	}
	return nil
}

// transferNode returns the node for an import or an export.
func (c *connection) transferNode() (*transfer.Node, error) {
	client, err := c.client()
	if err != nil {
		return nil, err
	}
	node, err := transfer.NewNode(c.url, client)
	if err != nil {
		return nil, err
	}
	var once sync.Once
	node.OnRetry = func(err error) {
		once.Do(func() { fmt.Fprintf(os.Stderr, "Warning: retrying a failed request: %v\n", err) })
	}
	return node, nil
}

func (c *connection) tlsConfig() (*tls.Config, error) {
	config := &tls.Config{InsecureSkipVerify: c.skipVerify}
	if c.caFile != "" {
		text, err := os.ReadFile(c.caFile)
		if err != nil {
			return nil, fmt.Errorf("--ca-file: %w", err)
		}
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("--ca-file %s contains no PEM certificate", c.caFile)
		}
	}
	if (c.certFile == "") != (c.keyFile == "") {
		return nil, errors.New("--cert-file and --key-file must be used together")
	}
	if c.certFile != "" {
		certificate, err := tls.LoadX509KeyPair(c.certFile, c.keyFile)
		if err != nil {
			return nil, fmt.Errorf("load --cert-file and --key-file: %w", err)
		}
		config.Certificates = []tls.Certificate{certificate}
	}
	return config, nil
}

// authorize adds the headers that a request does not have yet, and the credentials. It reads their
// files each time, so they can be rotated while a long command runs.
func (c *connection) authorize(r *http.Request) error {
	headers, err := parseHeaders(c.headers)
	if err != nil {
		return err
	}
	password, err := secret(c.passwordFile)
	if err != nil {
		return err
	}
	token, err := secret(c.tokenFile)
	if err != nil {
		return err
	}
	token, _, _ = strings.Cut(strings.TrimSpace(token), "\n") // The file of a declared token has several values during a rotation.
	token = strings.TrimSpace(token)
	for name, values := range headers {
		if r.Header[name] == nil {
			r.Header[name] = values
		}
	}
	// The token in the environment may be meant for another node, so never send it to an unverified one.
	if c.tokenFile == "" && c.username == "" && r.Header.Get("Authorization") == "" && !c.skipVerify {
		token = strings.TrimSpace(os.Getenv(tokenVariable))
	}
	switch {
	case token != "":
		r.Header.Set("Authorization", "Bearer "+token)
	case c.username != "":
		r.SetBasicAuth(c.username, password)
	}
	return nil
}

// authorizingTransport authorizes requests to the node, but not those that are redirected to another
// host or from HTTPS to HTTP.
type authorizingTransport struct {
	next       http.RoundTripper
	base       *url.URL
	connection *connection
}

func (t *authorizingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	if strings.EqualFold(r.URL.Hostname(), t.base.Hostname()) && (r.URL.Scheme == t.base.Scheme || r.URL.Scheme == "https") {
		if err := t.connection.authorize(r); err != nil {
			if r.Body != nil {
				_ = r.Body.Close()
			}
			return nil, err
		}
	}
	if r.UserAgent() == "" { // --header can set another.
		r.Header.Set("User-Agent", "herringbone/"+version.Version)
	}
	res, err := t.next.RoundTrip(r)
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		err = fmt.Errorf("%w (to trust a private CA, use --ca-file)", err)
	}
	return res, err
}

func parseHeaders(list []string) (http.Header, error) {
	h := http.Header{}
	for _, line := range list {
		name, value, ok := strings.Cut(line, ":")
		if !ok || strings.TrimSpace(name) == "" {
			return nil, fmt.Errorf("invalid --header %q: expected 'Name: value'", line)
		}
		h.Add(strings.TrimSpace(name), strings.TrimSpace(value))
	}
	return h, nil
}

// secret is the content of a file without the end of its line.
func secret(file string) (string, error) {
	if file == "" {
		return "", nil
	}
	text, err := os.ReadFile(file)
	if err == nil { // Windows tools write a byte order mark, or UTF-16.
		text, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), text)
	}
	if err != nil {
		return "", fmt.Errorf("read credentials file: %w", err)
	}
	return strings.TrimRight(string(text), "\r\n"), nil
}
