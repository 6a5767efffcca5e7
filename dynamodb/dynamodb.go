package dynamodb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb/types"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/logging"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/input/limitfile"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	defaultTable = "distributed_locks"
	maxAttempts  = 5           // per throttled or failed request, within its context
	maxBackoff   = time.Second // between attempts
	maxIdleConns = 16
)

// Options configures a client. A nil *Options selects the defaults.
type Options struct {
	// Table is the name of the lock table. Defaults to "distributed_locks".
	Table string
	// Existing prevents Dial from creating the table. If the table is missing, Dial returns
	// [recipes.ErrNoStore].
	Existing bool
	// AllowMissing, together with Existing, makes Dial accept a table that has not been created yet. The client
	// lists no locks until another client creates it.
	AllowMissing bool
	// Accept lists the risks that the client accepts, and defaults to the URL's accept parameter. The only one is "global-table".
	// Without it, acquiring a lock returns [recipes.ErrInvalid] if DescribeTable shows that the table has replicas.
	Accept []string
	// Lease holds the options that are common to all lease stores.
	Lease recipes.LeaseOptions
}

// isTableName reports whether DynamoDB accepts name as a table name.
func isTableName(name string) bool {
	return len(name) >= 3 && len(name) <= 255 && strings.Trim(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.-") == ""
}

func (o *Options) withDefaults() (Options, error) {
	var opts Options
	if o != nil {
		opts = *o
	}
	if opts.Table == "" {
		opts.Table = defaultTable
	}
	if !isTableName(opts.Table) {
		return opts, &recipes.InvalidError{Field: "Options.Table", Problem: fmt.Sprintf(
			"%q must consist of 3 to 255 letters, digits, underscores, periods and hyphens", opts.Table)}
	}
	return opts, backendurl.CheckRisks("Options.Accept", opts.Accept, allRisks)
}

// Open returns a lock client that uses an existing DynamoDB client. It sends no requests and does not create the
// table; see [Migrate]. It returns [recipes.ErrInvalid] if the options are invalid.
func Open(client *dynamodb.Client, opts *Options) (*recipes.LeaseClient, error) {
	return open(client, opts, func() {})
}

func open(client *dynamodb.Client, opts *Options, cleanup func()) (*recipes.LeaseClient, error) {
	o, err := opts.withDefaults()
	if err != nil {
		return nil, err
	}
	if client == nil {
		return nil, &recipes.InvalidError{Field: "client", Problem: "is nil"}
	}
	s := &regionalStore{store: newStore(client, o.Table, cleanup)}
	s.checked.Store(slices.Contains(o.Accept, riskGlobalTable))
	s.missing.Store(o.Existing && o.AllowMissing)
	return recipes.NewLeaseClient(s, &o.Lease)
}

// Dial connects to DynamoDB and creates the lock table if it does not exist. The URL has the form
// "dynamodb://region/table?ttl=15s". Its parameters are ttl, poll, accept and endpoint, which overrides the region's
// endpoint URL. Fields that are set in opts take precedence over the URL. Credentials come from the default AWS
// credential chain: the environment, the shared configuration files, or the machine's IAM role.
//
// Dial returns [recipes.ErrInvalid] if the URL or options are invalid, [recipes.ErrDenied] if access is denied,
// and [recipes.ErrUnavailable] if the backend is unreachable or the table is being deleted or archived.
func Dial(ctx context.Context, rawURL string, opts *Options) (*recipes.LeaseClient, error) {
	var o Options
	if opts != nil {
		o = *opts
	}
	region, endpoint, err := parseURL(rawURL, &o)
	if err != nil {
		return nil, err
	}
	client, transport, err := newClient(ctx, region, endpoint, func(t http.RoundTripper) http.RoundTripper { return t })
	if err != nil {
		return nil, err
	}
	explainProxy := trackEndpoint(transport)
	leases, err := open(client, &o, transport.CloseIdleConnections)
	if err != nil {
		return nil, err
	}
	err = leases.Prepare(ctx, func(ctx context.Context) error {
		err := prepare(ctx, client, &o, service(region, endpoint))
		if err != nil && endpoint == "" { // otherwise prepare knew the URL
			return explainProxy(err)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return leases, nil
}

// fileVariables name the files that the AWS SDK reads without a size limit.
var fileVariables = []string{
	"AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE", "AWS_CA_BUNDLE", "AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
}

// newClient returns a client with the default AWS configuration, and its transport. Requests pass through the result of wrap.
func newClient(ctx context.Context, region, endpoint string, wrap func(http.RoundTripper) http.RoundTripper) (*dynamodb.Client, *http.Transport, error) {
	load := func(ctx context.Context) (aws.Config, error) {
		for _, variable := range fileVariables {
			if err := limitfile.Check(os.Getenv(variable), limitfile.Config); err != nil {
				return aws.Config{}, fmt.Errorf("%s: %w", variable, err)
			}
		}
		return loadConfig(ctx, config.WithRegion(region), config.WithHTTPClient(awshttp.NewBuildableClient()),
			config.WithLogger(logging.Nop{}), // errors are returned, not logged
			config.WithRetryer(func() aws.Retryer {
				return retry.NewStandard(func(r *retry.StandardOptions) { r.MaxAttempts, r.MaxBackoff = maxAttempts, maxBackoff })
			}))
	}
	cfg, err := load(ctx)
	if err != nil {
		return nil, nil, &recipes.InvalidError{Field: "AWS configuration", Problem: "cannot be loaded: " + err.Error()}
	}
	cfg.Credentials = &reloadingCredentials{load: load, provider: cfg.Credentials}
	transport := &http.Transport{}
	if built, ok := cfg.HTTPClient.(*awshttp.BuildableClient); ok { // keep the configured CA certificates
		transport = built.GetTransport()
	}
	transport.MaxIdleConnsPerHost = maxIdleConns
	client := dynamodb.NewFromConfig(cfg, func(d *dynamodb.Options) {
		d.HTTPClient = &http.Client{Transport: wrap(transport)}
		if endpoint != "" {
			d.BaseEndpoint = &endpoint
		}
	})
	return client, transport, nil
}

// service describes the region or endpoint for package reach.
func service(region, endpoint string) reach.Service {
	u, err := url.Parse(endpoint)
	if err != nil || u.Host == "" {
		return reach.Service{Protocol: reach.DynamoDB, Servers: []string{region}, CallerSupplied: true}
	}
	s := reach.Service{Protocol: reach.DynamoDB, TLS: u.Scheme == "https", TLSParam: "https:// in endpoint=", Endpoint: u}
	port := map[bool]string{false: "80", true: "443"}[s.TLS]
	s.Servers = []string{net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port))}
	return s
}

// prepare verifies the connection and runs Migrate. If Options.Existing is set or the user may not describe tables, it
// only checks that the table is readable. It returns the errors of package recipes.
func prepare(ctx context.Context, client *dynamodb.Client, o *Options, endpoint reach.Service) error {
	opts, err := o.withDefaults()
	if err != nil {
		return err
	}
	s := newStore(client, opts.Table, func() {})
	var status types.TableStatus
	describe := func(ctx context.Context) (err error) {
		status, err = describeStatus(ctx, client, opts.Table, s.observeAttempts)
		return s.mapError(err)
	}
	check := describe
	if opts.Existing {
		check = s.probe
	}
	var checkErr error
	err = endpoint.Connect(ctx, opts.Lease.Client.ConnectTimeout, func(ctx context.Context) error {
		checkErr = check(ctx)
		if isAPIError(checkErr) {
			return nil // DynamoDB is reachable
		}
		return connectError(checkErr)
	})
	switch {
	case opts.Existing && opts.AllowMissing && errors.Is(checkErr, recipes.ErrNoStore):
		checkErr = nil
	case err != nil || opts.Existing || isHealthy(status):
	case errors.Is(checkErr, driver.ErrDenied):
		denial := checkErr
		checkErr = s.probe(ctx)
		if errors.Is(checkErr, recipes.ErrNoStore) {
			checkErr = fmt.Errorf("table %s does not exist, and cannot be created: %w", opts.Table, denial)
		}
	default:
		checkErr = s.mapError(Migrate(ctx, client, o))
		if checkErr == nil && status != "" { // the table already existed, with a status in which requests may fail
			checkErr = s.probe(ctx)
		}
	}
	return cmp.Or(err, endpoint.WrapError(checkErr))
}

func isAPIError(err error) bool { return errors.As(err, new(smithy.APIError)) }

// connectError extracts the reason why a request got no answer from the SDK's wrapped error.
func connectError(err error) error {
	var urlErr *url.Error
	var decodeErr *smithy.DeserializationError
	switch {
	case err == nil:
		return nil
	case errors.Is(err, errShortSecret):
		return reach.Denied(err, errShortSecret.Error())
	// This case precedes the next, because a credential lookup can fail with its own *url.Error.
	case strings.Contains(err.Error(), "get identity: "):
		return reach.StoreError(err, "no AWS credentials found: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE")
	case errors.As(err, &urlErr):
		return urlErr.Err
	case errors.As(err, &decodeErr):
		return &reach.Error{Text: "the endpoint did not return a DynamoDB response", Kind: recipes.ErrUnavailable, Cause: err}
	}
	return err
}

func invalidURL(problem string) error { return &recipes.InvalidError{Field: "URL", Problem: problem} }

// parseURL parses a URL and fills in the unset fields of o.
func parseURL(raw string, o *Options) (region, endpoint string, err error) {
	u, err := url.Parse(raw)
	switch {
	case err != nil:
		return "", "", invalidURL("cannot be parsed")
	case u.Scheme != "dynamodb" || u.Host == "":
		return "", "", invalidURL("must begin with dynamodb:// followed by a region")
	case u.User != nil:
		return "", "", invalidURL("must not contain a user or password: credentials come from the default AWS credential chain")
	case strings.Contains(raw, "#"):
		return "", "", invalidURL("must not contain a #")
	}
	if table := strings.Trim(u.Path, "/"); o.Table == "" {
		o.Table = table
	}
	values, err := backendurl.ParseLeaseParams(u.RawQuery, &o.Lease, "endpoint", backendurl.AcceptParam)
	if err != nil {
		return "", "", err
	}
	accept, err := backendurl.ParseAccept(values.Get(backendurl.AcceptParam), allRisks)
	if o.Accept == nil {
		o.Accept = accept
	}
	return u.Host, values.Get("endpoint"), err
}
