package authgrace

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
)

func TestReject(t *testing.T) {
	// In a history, + is an acceptance, - is a rejection, and each period is a little over half of the grace period.
	for history, denied := range map[string]bool{
		"": true, "-": true, "+": false, "-+": false, "+...": false, "+-.": false, "+-.-.": true, "+-..+": false, "+-.+-.": false,
	} {
		synctest.Test(t, func(t *testing.T) {
			var tracker Tracker
			for _, event := range history {
				switch event {
				case '+':
					tracker.Accept()
				case '-':
					_ = tracker.Reject(io.EOF, "", "")
				default:
					time.Sleep(Period/2 + time.Second)
				}
			}
			err := tracker.Reject(io.EOF, "outage", "denial")
			require.ErrorIs(t, err, io.EOF)
			require.Equal(t, denied, errors.Is(err, driver.ErrDenied), history)
			require.EqualError(t, err, map[bool]string{false: "outage", true: "denial"}[denied], history)
		})
	}
}
