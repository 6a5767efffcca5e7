package serve

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"net/netip"
	"os"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/console"
	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/input/limitfile"
	"github.com/lockctl/lockctl/internal/yamlfile"
)

const (
	// accessPollInterval is the polling interval for the --access file.
	accessPollInterval = time.Second
	// accessGracePolls is the number of polls for which the previous policy stays in effect while the file is unusable.
	// It allows time to rewrite or replace the file.
	accessGracePolls = 5
)

// An accessConfig holds the console's authentication and authorization settings.
type accessConfig struct {
	file    string
	proxies []string

	policy   *access.Policy // nil if authentication is disabled
	text     []byte         // the file contents that policy was parsed from
	networks []netip.Prefix // parsed from proxies
	backends []string       // the backends' names in the console

	proxyWarnings []string // likely mistakes in proxies
}

// read parses the trusted proxies and loads the access file.
func (c *accessConfig) read() error {
	var err error
	c.networks, c.proxyWarnings, err = parseProxies(c.proxies)
	if err != nil {
		return err
	}
	if c.file == "" {
		return nil
	}
	data, err := readSettled(c.file)
	if err != nil {
		return cmdutil.UsageErrorf("--access: %w", err)
	}
	return c.parse(data)
}

// readSettled reads a file that may still be being written, as when a deployment also restarts the console. Like
// accessReloader.load, it requires two identical reads, unless the file is older than the time between them.
func readSettled(file string) ([]byte, error) {
	var last []byte
	for poll := range accessGracePolls {
		text, err := limitfile.Read(file, yamlfile.MaxSize)
		info, statErr := os.Stat(file)
		if err != nil || statErr != nil || !info.Mode().IsRegular() { // a pipe is read to its end
			return text, err
		}
		if time.Since(info.ModTime()) >= accessPollInterval || poll > 0 && bytes.Equal(text, last) {
			return text, nil
		}
		last = text
		time.Sleep(accessPollInterval)
	}
	return nil, errAccessUnsettled
}

// parse replaces the policy with the one in text. On error, it keeps the previous policy.
func (c *accessConfig) parse(text []byte) error {
	policy, err := access.Read(c.file, text)
	if err != nil {
		return cmdutil.UsageErrorf("%w", err)
	}
	if len(c.proxies) == 0 && len(policy.Tokens) == 0 && c.policy == nil { // a reload may revoke the last token
		return cmdutil.UsageErrorf("--access requires a way to authenticate: specify an authenticating proxy with --trust-proxy, or add API tokens to %s", c.file)
	}
	c.policy, c.text = policy, text
	return nil
}

// warn logs the likely mistakes in the file.
func (c *accessConfig) warn(logf func(format string, args ...any)) {
	if c.policy == nil {
		return
	}
	for _, warning := range c.policy.Warnings(c.backends) {
		logf("warning: %s", warning)
	}
}

// watch applies changes of the file to the console until ctx is canceled.
func (c *accessConfig) watch(ctx context.Context, env *cmdutil.Env, site *console.Console) {
	if info, err := os.Stat(c.file); err != nil || !info.Mode().IsRegular() { // a pipe cannot be read again
		return
	}
	r := accessReloader{accessConfig: c, last: c.text, apply: site.SetAccess, logf: env.Logf}
	for retry.Sleep(ctx, accessPollInterval) == nil {
		r.poll()
	}
}

// An accessReloader keeps the console's policy in step with the file. It fails closed: any edit may be a revocation, so a
// file that stays empty, missing or invalid leads to a policy that refuses every request.
type accessReloader struct {
	*accessConfig
	apply func(*access.Policy) error
	logf  func(format string, args ...any)

	last        []byte // what the previous poll read
	failedPolls int    // consecutive polls at which the file could not be applied
	logged      string // the problem that was logged last
}

var errAccessUnsettled = errors.New("the file keeps changing")

// poll reloads the file, and denies all requests once the grace period has passed.
func (r *accessReloader) poll() {
	changed, err := r.load()
	if err == nil {
		if changed {
			r.logf("reloaded the access policy from %s", r.file)
			r.warn(r.logf)
		}
		r.failedPolls, r.logged = 0, ""
		return
	}
	r.failedPolls++
	if r.failedPolls == accessGracePolls {
		closed := *r.policy // with its headers, so that users are still identified
		closed.Rules, closed.Tokens = nil, nil
		err, r.logged = cmp.Or(r.apply(&closed), err), ""
	} else if errors.Is(err, errAccessUnsettled) {
		return
	}
	if r.logged == err.Error() {
		return
	}
	r.logged = err.Error()
	if r.denyingAll() {
		r.logf("the console is denying all requests until the --access file is fixed: %s", r.logged)
	} else {
		r.logf("the previous access policy still applies: %s; fix the file within %v, or the console will deny all requests",
			r.logged, time.Duration(accessGracePolls-r.failedPolls)*accessPollInterval)
	}
}

// denyingAll reports whether the console refuses every request.
func (r *accessReloader) denyingAll() bool { return r.failedPolls >= accessGracePolls }

// load applies the file if it has changed. A change counts only when two polls read the same text, because half of a rule
// can allow more than the whole rule.
func (r *accessReloader) load() (changed bool, err error) {
	text, err := limitfile.Read(r.file, yamlfile.MaxSize)
	settled := bytes.Equal(text, r.last)
	r.last = text
	switch {
	case err != nil:
		return false, err
	case bytes.Equal(text, r.text) && !r.denyingAll():
		return false, nil
	case !settled:
		return false, errAccessUnsettled
	}
	if err := r.parse(text); err != nil {
		return false, err
	}
	return true, r.apply(r.policy)
}
