package console

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/console/internal/history"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/ui"
	"github.com/lockctl/lockctl/internal/history/recordlist"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// backendLogTimeout limits the read of a backend's own audit log, so that one backend cannot stall the page.
const backendLogTimeout = 3 * time.Second

var errNoAuditLog = errors.New("the backend has no audit log")

// An auditSource is the audit log of some backends, as one user may read it.
type auditSource struct {
	user     principal
	backends []string
	source   record.Source // redacted, but not filtered by the See permission
	gaps     []ui.AuditGap
}

// openAudit returns the audit log of one backend, or of all that the user may see if backend is "". It uses the history
// database if there is one, and otherwise reads what the backends still have.
func (c *Console) openAudit(ctx context.Context, user principal, backend string) auditSource {
	s := auditSource{user: user, backends: []string{backend}}
	if backend == "" {
		s.backends = user.pages.Model.BackendNames()
	}
	if c.opts.Record != nil {
		s.source = c.historyFor(user)
		for _, name := range s.backends {
			if status, _ := c.model.Backend(name); !c.writers[name].Healthy() || status.State != live.StateLive {
				s.gaps = append(s.gaps, ui.AuditGap{Backend: name, Cause: ui.AuditNotRecorded})
			}
		}
		return s
	}
	logs, errs := make([][]recipes.Act, len(s.backends)), make([]error, len(s.backends))
	var reads sync.WaitGroup
	for i, name := range s.backends {
		reads.Go(func() { logs[i], errs[i] = c.readBackendLog(ctx, name) })
	}
	reads.Wait()
	list := &recordlist.List{}
	for i, name := range s.backends {
		switch {
		case errors.Is(errs[i], errNoAuditLog):
			s.gaps = append(s.gaps, ui.AuditGap{Backend: name, Cause: ui.AuditUnsupported})
		case errs[i] != nil:
			s.gaps = append(s.gaps, ui.AuditGap{Backend: name, Cause: ui.AuditUnreadable})
		}
		for _, a := range logs[i] {
			list.AuditEntries = append(list.AuditEntries, record.Act{Backend: c.names.recorded(name), Act: a})
		}
	}
	s.source = redactedHistory{list, user}
	return s
}

// readBackendLog returns the entries of a backend's own audit log.
func (c *Console) readBackendLog(ctx context.Context, name string) ([]recipes.Act, error) {
	switch status, _ := c.model.Backend(name); {
	case status.State != live.StateLive:
		return nil, recipes.ErrUnavailable
	case status.Leases:
		return nil, errNoAuditLog
	}
	ctx, cancel := context.WithTimeout(ctx, backendLogTimeout)
	defer cancel()
	client, err := awaitClient(ctx, c.backends[name].Client)
	if err != nil {
		return nil, err
	}
	log, ok := client.(interface {
		Acts(context.Context) ([]recipes.Act, error)
	})
	if !ok {
		return nil, errNoAuditLog
	}
	return log.Acts(ctx)
}

// Acts implements history.ActSource. The entries have the console's names for their backends. It ignores q.Limit,
// because hidden entries must not count toward it.
func (s auditSource) Acts(ctx context.Context, q record.Query) iter.Seq2[record.Act, error] {
	var lists []iter.Seq2[record.Act, error]
	for _, backend := range s.backends {
		lists = append(lists, s.actsOf(ctx, backend, q))
	}
	return history.MergeActs(lists)
}

// actsOf queries one backend. The database can store its entries under another name, which access rules do not know.
func (s auditSource) actsOf(ctx context.Context, backend string, q record.Query) iter.Seq2[record.Act, error] {
	q.Backend, q.Limit = s.user.console.names.recorded(backend), -1
	return func(yield func(record.Act, error) bool) {
		for a, err := range s.source.Acts(ctx, q) {
			selected := len(q.Actions) == 0 || slices.Contains(q.Actions, a.Do) // a custom Recorder may ignore q.Actions
			if err == nil && (!selected || !s.user.maySeeAct(backend, a.Act)) {
				continue
			}
			a.Backend = backend
			if !yield(a, err) {
				return
			}
		}
	}
}

// maySeeAct reports whether the principal may see an audit entry. As on live pages, a freeze is visible if it covers a
// name that the user may see, and so is a problem of the whole backend.
func (p principal) maySeeAct(backend string, a recipes.Act) bool {
	if a.Name == "" {
		return p.rights.MayIn(access.See, backend)
	}
	if prefix, ok := ui.FrozenPrefix(a); ok {
		return p.rights.MayAny(access.See, backend, prefix)
	}
	return p.rights.May(access.See, backend, a.Name)
}
