package config

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"herringbone/internal/human"
)

// Load returns the defaults overlaid with the file; name "" is no file.
// It does not Validate. Errors name the file and the line.
func Load(name string) (Config, error) {
	return LoadFile(name, false, func(*Config) error { return nil })
}

// LoadFile is Load that also replaces references to environment variables if expand is true, and then calls finish to
// adjust and validate the result. Errors, including those of finish, do not show the values of the variables.
func LoadFile(name string, expand bool, finish func(*Config) error) (Config, error) {
	text, used, err := readFile(name, expand)
	if err != nil {
		return Config{}, err
	}
	cfg, err := parseFile(name, text)
	if err == nil {
		err = finish(&cfg)
	}
	if err != nil {
		return Config{}, hideValues(err, used)
	}
	return cfg, nil
}

func parseFile(name string, text []byte) (Config, error) {
	cfg := Default()
	if name == "" {
		return cfg, nil
	}
	if err := parseConfig(text, &cfg); err != nil {
		return Config{}, fmt.Errorf("parse configuration %s: %w", name, err)
	}
	if err := cfg.prepareRules(filepath.Dir(name)); err != nil {
		return Config{}, fmt.Errorf("parse configuration %s: %w", name, err)
	}
	cfg.resolveOIDCFiles(filepath.Dir(name))
	cfg.resolveTokenFiles(filepath.Dir(name))
	for _, r := range cfg.Forward.RemoteWrite {
		if r != nil {
			r.SetDirectory(filepath.Dir(name)) // As Prometheus finds the files that the section names.
		}
	}
	return cfg, nil
}

func readFile(name string, expand bool) ([]byte, []variable, error) {
	if name == "" {
		return nil, nil, nil
	}
	text, err := os.ReadFile(name)
	if err != nil {
		return nil, nil, fmt.Errorf("read configuration: %w", err)
	}
	if !expand {
		return text, nil, nil
	}
	expanded, used, err := expandEnv(string(text))
	if err != nil {
		return nil, nil, fmt.Errorf("expand configuration %s: %w", name, err)
	}
	return []byte(expanded), used, nil
}

// parseConfig overlays cfg with one YAML document. Several mistakes are
// reported at once, each with its line.
func parseConfig(text []byte, cfg *Config) error { return decode(text, cfg) }

// decode reads one YAML document into a struct whose keys are all that it may have.
func decode(text []byte, to any) error {
	if err := checkEncoding(text); err != nil {
		return err
	}
	dec := yaml.NewDecoder(bytes.NewReader(text))
	dec.KnownFields(true)
	err := dec.Decode(to)
	if errors.Is(err, io.EOF) {
		return nil // An empty file is all defaults.
	}
	if err != nil {
		return cmp.Or(indentedByTab(text, err), plainYAMLError(err, reflect.TypeOf(to)))
	}
	if err := dec.Decode(new(yaml.Node)); !errors.Is(err, io.EOF) {
		return errors.New("the file contains more than one YAML document")
	}
	return rejectEmpty(text)
}

// checkEncoding finds what editors of Windows write in a code page. UTF-16 begins with a mark of its
// own, which the YAML library knows.
func checkEncoding(text []byte) error {
	if bytes.HasPrefix(text, []byte("\xff\xfe")) || bytes.HasPrefix(text, []byte("\xfe\xff")) {
		return nil
	}
	for i, line := range bytes.Split(text, []byte("\n")) {
		if !utf8.Valid(line) {
			return fmt.Errorf("line %d is not valid UTF-8: save the file as UTF-8", i+1) // It may have a password.
		}
	}
	return nil
}

var tabBefore = regexp.MustCompile(`^ *\t\s*[^\s#]`)

// indentedByTab names the first line that a tab indents, if err is of the form of the text: the YAML
// library speaks of a token, and often of another line.
func indentedByTab(text []byte, err error) error {
	if _, ok := errors.AsType[*yaml.TypeError](err); ok {
		return nil
	}
	for i, line := range bytes.Split(text, []byte("\n")) {
		if tabBefore.Match(line) {
			return fmt.Errorf("line %d is indented with a tab: YAML requires spaces", i+1)
		}
	}
	return nil
}

// unnamedStruct matches the type that Prometheus generates to decode an Alertmanager.
var unnamedStruct = regexp.MustCompile(`struct \{.*\}$`)

// plainYAMLError replaces the Go types in the YAML library's errors, and adds hints for common mistakes.
func plainYAMLError(err error, root reflect.Type) error {
	var te *yaml.TypeError
	if !errors.As(err, &te) {
		return err
	}
	var all error
	for _, msg := range te.Errors {
		msg = unnamedStruct.ReplaceAllString(msg, "struct")
		switch {
		case strings.HasSuffix(msg, "into config.RetentionConfig"):
			msg += "; to set the retention period, use storage.retention"
		case strings.HasSuffix(msg, "!!seq into config.RemoteWriteConfig"):
			msg += "; a remote_write list belongs in prometheus.yml, or under forward.remote_write to forward samples from Herringbone"
		case strings.Contains(msg, "${"):
			msg += "; to expand environment variables, pass --config.expand-env"
		}
		all = errors.Join(all, errors.New(human.YAML(msg)+keyHint(msg, root)))
	}
	return all
}

// Reload is the configuration that a running node with the configuration c can take
// from next: keys that need a restart keep their values. It names the keys that changed
// and those that differ and need a restart. The result is to be validated: it is a mix
// of two.
func (c Config) Reload(next Config) (now Config, changed, restart []string) {
	r := reload{}
	now = next
	r.fields("", reflect.ValueOf(c), reflect.ValueOf(&now).Elem(), false)
	return now, r.changed, r.restart
}

type reload struct{ changed, restart []string }

// fields takes back what next may not change. fixed says that a section needs a
// restart as a whole.
func (r *reload) fields(prefix string, old, next reflect.Value, fixed bool) {
	for i := range old.NumField() {
		f := old.Type().Field(i)
		name, _, _ := strings.Cut(f.Tag.Get("yaml"), ",")
		path, fixed := prefix+name, fixed || needsRestart(f)
		switch {
		case f.Type.Kind() == reflect.Struct:
			r.fields(path+".", old.Field(i), next.Field(i), fixed)
		case reflect.DeepEqual(old.Field(i).Interface(), next.Field(i).Interface()):
		case fixed:
			next.Field(i).Set(old.Field(i))
			r.restart = append(r.restart, path)
		default:
			r.changed = append(r.changed, path)
		}
	}
}

// needsRestart reports whether the key or section of a field cannot be changed while a
// node runs.
func needsRestart(f reflect.StructField) bool { return f.Tag.Get("reload") == "no" }

// Shared is what a node of a cluster tells another one that joins it: where the catalog and the
// files are.
type Shared struct {
	Catalog   string `json:"catalog"` // Its URL.
	Bucket    string `json:"bucket"`  // Its URL, as what follows.
	Endpoint  string `json:"endpoint,omitempty"`
	Region    string `json:"region,omitempty"`
	PathStyle *bool  `json:"path_style,omitempty"`
	AccessKey string `json:"access_key,omitempty"`
	SecretKey string `json:"secret_key,omitempty"`
	Replicas  int    `json:"replicas"`
}

// Shared returns what is the same on all nodes. Passwords and keys, also those in files, are in
// it if secrets is true; what the environment has never is.
func (c Config) Shared(secrets bool) (Shared, error) {
	b := c.Bucket
	s := Shared{
		Bucket: b.URL, Endpoint: b.Endpoint, Region: b.Region, PathStyle: b.PathStyle, Replicas: c.Cluster.Replicas,
	}
	address, err := c.Catalog.Address()
	if err != nil {
		return Shared{}, err
	}
	secret, err := b.secret()
	if err != nil {
		return Shared{}, err
	}
	if secrets {
		s.Catalog, s.AccessKey, s.SecretKey = address, b.AccessKey, secret
		return s, nil
	}
	u, err := splitCatalogURL(address)
	if err != nil || replacePassphrase(u, "") != nil {
		return Shared{}, errCatalogURL
	}
	u.User = url.User(u.User.Username())
	s.Catalog = u.String()
	return s, nil
}

// Join returns the configuration with what it lacks to belong to the cluster. What it says
// itself stays.
func (c Config) Join(s Shared) (Config, error) {
	if c.Catalog.URL == "" {
		c.Catalog.URL = URL(s.Catalog)
		if u, err := splitCatalogURL(s.Catalog); err == nil && c.Catalog.PasswordFile != "" && u.User != nil {
			u.User = url.User(u.User.Username()) // The file may get another password later.
			c.Catalog.URL = URL(u.String())
		}
	}
	if b := &c.Bucket; b.URL == "" {
		b.URL, b.Endpoint, b.Region, b.PathStyle = s.Bucket, cmp.Or(b.Endpoint, s.Endpoint), cmp.Or(b.Region, s.Region), cmp.Or(b.PathStyle, s.PathStyle)
		b.AccessKey = cmp.Or(b.AccessKey, s.AccessKey)
		if b.SecretKeyFile == "" {
			b.SecretKey = cmp.Or(b.SecretKey, Secret(s.SecretKey))
		}
	}
	if c.Cluster.Replicas == 1 {
		c.Cluster.Replicas = s.Replicas
	}
	if err := c.Validate(); err != nil {
		return Config{}, fmt.Errorf("after applying the settings received from the cluster: %w", err)
	}
	return c, nil
}
