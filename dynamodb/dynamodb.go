package dynamodb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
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

	"github.com/lockctl/lockctl/internal/backendurl"
	"github.com/lockctl/lockctl/internal/oneline"
	"github.com/lockctl/lockctl/internal/reach"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	defaultTable   = "distributed_locks"
	migrateTimeout = time.Minute // for a table to be made, which takes seconds
	attempts       = 5           // of a request that is throttled or fails, within its context
	longestBackoff = time.Second // between them
	idleConns      = 16
)

// Options configures a client. A nil *Options selects the defaults.
type Options struct {
	// Table is the name of the lock table. Defaults to "distributed_locks".
	Table string
	// Existing prevents Dial from creating the table. If the table is missing, Dial returns
	// [recipes.ErrNoStore].
	Existing bool
	// Lease holds the options that are common to all lease stores.
	Lease recipes.LeaseOptions
}

// isTableName follows DynamoDB's rules.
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
	return opts, nil
}

// Open returns a lock client that uses an existing DynamoDB client. It sends no requests and does not create the
// table; see [Migrate]. It returns [recipes.ErrInvalid] if the options are invalid.
func Open(client *dynamodb.Client, opts *Options) (*recipes.LeaseClient, error) {
	return open(client, opts, func() {})
}

func open(client *dynamodb.Client, opts *Options, free func()) (*recipes.LeaseClient, error) {
	o, err := opts.withDefaults()
	if err != nil {
		return nil, err
	}
	if client == nil {
		return nil, &recipes.InvalidError{Field: "client", Problem: "is nil"}
	}
	return recipes.NewLeaseClient(newStore(client, o.Table, free), &o.Lease)
}

// Migrate creates the lock table with on-demand capacity if it does not exist, and waits until it is active. To
// create the table yourself, give it a string partition key named "key" and no sort key.
func Migrate(ctx context.Context, client *dynamodb.Client, opts *Options) error {
	o, err := opts.withDefaults()
	if err != nil {
		return err
	}
	describe := &dynamodb.DescribeTableInput{TableName: &o.Table}
	out, err := client.DescribeTable(ctx, describe)
	var missing *types.ResourceNotFoundException
	switch {
	case err == nil && out.Table.TableStatus == types.TableStatusActive:
		return nil
	case errors.As(err, &missing):
		err = create(ctx, client, o.Table)
	}
	if err != nil {
		return fmt.Errorf("create table %s: %w", o.Table, err)
	}
	waiter := dynamodb.NewTableExistsWaiter(client, func(w *dynamodb.TableExistsWaiterOptions) {
		w.MinDelay, w.MaxDelay = 100*time.Millisecond, 2*time.Second
	})
	if err := waiter.Wait(ctx, describe, migrateTimeout); err != nil {
		return fmt.Errorf("wait for table %s: %w", o.Table, err)
	}
	return nil
}

func create(ctx context.Context, client *dynamodb.Client, table string) error {
	_, err := client.CreateTable(ctx, &dynamodb.CreateTableInput{
		TableName:            &table,
		AttributeDefinitions: []types.AttributeDefinition{{AttributeName: aws.String(attrKey), AttributeType: types.ScalarAttributeTypeS}},
		KeySchema:            []types.KeySchemaElement{{AttributeName: aws.String(attrKey), KeyType: types.KeyTypeHash}},
		BillingMode:          types.BillingModePayPerRequest,
	})
	var exists *types.ResourceInUseException // another has just made it
	if errors.As(err, &exists) {
		return nil
	}
	return err
}

// Dial connects to DynamoDB and creates the lock table if it does not exist. The URL has the form
// "dynamodb://region/table?ttl=15s". Its parameters are ttl, poll and endpoint, which overrides the region's
// endpoint URL. Fields that are set in opts take precedence over the URL. Credentials come from the default AWS
// credential chain: the environment, the shared configuration files, or the machine's IAM role.
//
// Dial returns [recipes.ErrInvalid] if the URL or options are invalid, [recipes.ErrDenied] if access is denied,
// and [recipes.ErrUnavailable] if the backend is unreachable.
func Dial(ctx context.Context, rawURL string, opts *Options) (*recipes.LeaseClient, error) {
	var o Options
	if opts != nil {
		o = *opts
	}
	region, endpoint, err := readURL(rawURL, &o)
	if err != nil {
		return nil, err
	}
	load := func(ctx context.Context) (aws.Config, error) {
		return config.LoadDefaultConfig(ctx, config.WithRegion(region), config.WithHTTPClient(awshttp.NewBuildableClient()),
			config.WithLogger(logging.Nop{}), // what goes wrong is returned
			config.WithRetryer(func() aws.Retryer {
				return retry.NewStandard(func(r *retry.StandardOptions) { r.MaxAttempts, r.MaxBackoff = attempts, longestBackoff })
			}))
	}
	settings, err := load(ctx)
	if err != nil {
		return nil, &recipes.InvalidError{Field: "AWS configuration", Problem: "cannot be loaded: " + err.Error()}
	}
	settings.Credentials = &renewed{load: load, last: settings.Credentials}
	transport := &http.Transport{}
	if built, ok := settings.HTTPClient.(*awshttp.BuildableClient); ok { // with the certificates that were configured
		transport = built.GetTransport()
	}
	transport.MaxIdleConnsPerHost = idleConns
	client := dynamodb.NewFromConfig(settings, func(d *dynamodb.Options) {
		d.HTTPClient = &http.Client{Transport: transport}
		if endpoint != "" {
			d.BaseEndpoint = &endpoint
		}
	})
	leases, err := open(client, &o, transport.CloseIdleConnections)
	if err != nil {
		return nil, err
	}
	if err := prepare(ctx, client, &o, service(region, endpoint)); err != nil {
		return nil, oneline.Join(err, leases.Close())
	}
	return leases, nil
}

// service is what the URL names.
func service(region, endpoint string) reach.Service {
	u, err := url.Parse(endpoint)
	if err != nil || u.Host == "" {
		return reach.Service{Protocol: reach.DynamoDB, Servers: []string{region}, Given: true}
	}
	s := reach.Service{Protocol: reach.DynamoDB, TLS: u.Scheme == "https", WithTLS: "https:// in endpoint="}
	port := map[bool]string{false: "80", true: "443"}[s.TLS]
	s.Servers = []string{net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port))}
	return s
}

// prepare is Migrate; where the user may not describe or make tables, or wants none to be
// made, it looks for the table. Its errors are those of recipes.
func prepare(ctx context.Context, client *dynamodb.Client, o *Options, at reach.Service) error {
	full, err := o.withDefaults()
	if err != nil {
		return err
	}
	s := newStore(client, full.Table, func() {})
	look := func(ctx context.Context) error {
		_, _, err := s.get(ctx, "lockctl")
		return err
	}
	describe := func(ctx context.Context) error {
		out, err := client.DescribeTable(ctx, &dynamodb.DescribeTableInput{TableName: &full.Table})
		if err == nil && out.Table.TableStatus != types.TableStatusActive {
			err = errNotActive
		}
		return s.failed(err)
	}
	first := describe
	if full.Existing {
		first = look
	}
	var answer error
	err = at.Connect(ctx, full.Lease.Client.ConnectTimeout, func(ctx context.Context) error {
		answer = first(ctx)
		if said := smithy.APIError(nil); errors.As(answer, &said) || errors.Is(answer, errNotActive) {
			return nil // it has answered
		}
		return unsent(answer)
	})
	switch {
	case err != nil || full.Existing:
	case errors.Is(answer, driver.ErrDenied):
		answer = look(ctx)
	case answer != nil:
		answer = s.failed(Migrate(ctx, client, o))
	}
	return cmp.Or(err, at.Failed(answer))
}

// errNotActive says that a table is being made.
var errNotActive = errors.New("the table is not active yet")

// unsent is why a request was not answered, without what the library has tried.
func unsent(err error) error {
	var sent *url.Error
	var other *smithy.DeserializationError
	switch {
	case err == nil:
		return nil
	case strings.Contains(err.Error(), "get identity: "): // the look for it can have asked others
		return reach.Answered(err, "no AWS credentials found: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE")
	case errors.As(err, &sent):
		return sent.Err
	case errors.As(err, &other):
		return &reach.Error{Text: "the endpoint did not return a DynamoDB response", Kind: recipes.ErrUnavailable, Cause: err}
	}
	return err
}

func invalid(problem string) error { return &recipes.InvalidError{Field: "URL", Problem: problem} }

// readURL reads a URL into the options, where those don't say otherwise.
func readURL(raw string, o *Options) (region, endpoint string, err error) {
	u, err := url.Parse(raw)
	switch {
	case err != nil:
		return "", "", invalid("cannot be parsed")
	case u.Scheme != "dynamodb" || u.Host == "":
		return "", "", invalid("must begin with dynamodb:// followed by a region")
	case u.User != nil:
		return "", "", invalid("must not contain a user or password: credentials come from the default AWS credential chain")
	case strings.Contains(raw, "#"):
		return "", "", invalid("must not contain a #")
	}
	if table := strings.Trim(u.Path, "/"); o.Table == "" {
		o.Table = table
	}
	values, err := backendurl.LeaseParams(u.RawQuery, &o.Lease, "endpoint")
	return u.Host, values.Get("endpoint"), err
}
