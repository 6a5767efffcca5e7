package runner

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/runner/supervise"
)

// withRenewalError adds the last renewal error to the reason for terminating a command, if that reason is an imminent
// expiry. The lease itself often survives, because terminating the command removes what blocked the renewals.
func (r *Runner) withRenewalError(why error) error {
	if !errors.Is(why, supervise.ErrExpiring) {
		return why
	}
	err := r.Conn.RenewalError()
	if err == nil {
		return why
	}
	return fmt.Errorf("%w: %s", why, cmp.Or(cmdutil.Outage(err), err.Error()))
}
