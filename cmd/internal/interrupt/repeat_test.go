package interrupt

import (
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRepeatFilter(t *testing.T) {
	t.Parallel()
	type arrival struct {
		ms       int
		sig      os.Signal
		admitted bool
	}
	term, hup, ctrlC, usr := syscall.SIGTERM, syscall.SIGHUP, syscall.SIGINT, syscall.SIGUSR1
	for name, arrivals := range map[string][]arrival{
		"timeout":              {{0, term, true}, {1, term, false}},
		"timeout under load":   {{0, term, true}, {400, term, false}},
		"kill twice":           {{0, term, true}, {600, term, true}},
		"kill in a loop":       {{0, term, true}, {200, term, false}, {400, term, false}, {600, term, true}},
		"SendSIGHUP":           {{0, term, true}, {1, hup, false}},
		"reload, then stop":    {{0, hup, true}, {1, term, true}},
		"closed terminal":      {{0, hup, true}, {1, hup, false}},
		"relayed Ctrl-C":       {{0, ctrlC, true}, {5, ctrlC, false}},
		"quick double Ctrl-C":  {{0, ctrlC, true}, {150, ctrlC, true}},
		"Ctrl-C after SIGTERM": {{0, term, true}, {1, ctrlC, true}},
		"command signals":      {{0, usr, true}, {0, usr, true}},
	} {
		f, start := repeatFilter{}, time.Now()
		for i, a := range arrivals {
			require.Equal(t, a.admitted, f.admit(a.sig, start.Add(time.Duration(a.ms)*time.Millisecond)), "%s: signal %d", name, i)
		}
	}
}

func TestRelayMergesHangupWithSIGTERM(t *testing.T) {
	t.Parallel()
	term, hup, usr := syscall.SIGTERM, syscall.SIGHUP, syscall.SIGUSR1
	for name, c := range map[string]struct {
		gap        time.Duration
		sent, want []os.Signal
	}{
		"SendSIGHUP":           {0, []os.Signal{term, hup}, []os.Signal{term}},
		"SendSIGHUP reordered": {0, []os.Signal{hup, term}, []os.Signal{term}},
		"reload, then stop":    {time.Second, []os.Signal{hup, term}, []os.Signal{hup, term}},
		"closed terminal":      {0, []os.Signal{hup, hup}, []os.Signal{hup}},
		"another signal":       {0, []os.Signal{hup, usr}, []os.Signal{hup, usr}},
	} {
		synctest.Test(t, func(t *testing.T) {
			in, out, done := make(chan os.Signal), make(chan os.Signal, len(c.sent)), make(chan struct{})
			go func() {
				defer close(out)
				repeatFilter{}.relay(in, out, done)
			}()
			for _, sig := range c.sent {
				in <- sig
				time.Sleep(c.gap)
			}
			time.Sleep(time.Second)
			close(done)
			var got []os.Signal
			for sig := range out {
				got = append(got, sig)
			}
			require.Equal(t, c.want, got, name)
		})
	}
}

// Without a handler, a repeat that arrives while the command exits would kill the process.
func TestRepeatAfterStopIsHarmless(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		received, unregistered := make(chan os.Signal, 1), make(chan time.Time, 1)
		signals, stop := dropRepeats(received, func() { unregistered <- time.Now() })
		start := time.Now()
		received <- syscall.SIGTERM
		require.Equal(t, syscall.SIGTERM, <-signals)
		time.Sleep(RepeatWindow / 5)
		stop()
		received <- syscall.SIGTERM
		require.Equal(t, RepeatWindow, (<-unregistered).Sub(start))
		require.Empty(t, signals)
	})
}

func TestNotifyCatchesSIGTERM(t *testing.T) {
	signals, stop := Notify()
	defer stop()
	require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGTERM))
	require.Equal(t, syscall.SIGTERM, <-signals)
}
