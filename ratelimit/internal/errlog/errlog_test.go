package errlog

import (
	"context"
	"errors"
	"log"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLogsOncePerMinute(t *testing.T) {
	defer log.SetOutput(log.Writer())
	var logged strings.Builder
	log.SetOutput(&logged)
	synctest.Test(t, func(t *testing.T) {
		var l Log
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		l.Report(canceled, canceled.Err())
		for range 90 {
			l.Report(t.Context(), errors.New("denied"))
			time.Sleep(time.Second)
		}
	})
	require.Regexp(t, `^(.*denied\n){2}$`, logged.String())
}
