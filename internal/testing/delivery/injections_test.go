package delivery

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMissedFaultsFailTheSuite(t *testing.T) {
	var in injections
	for range 2 {
		in.record("wait", Late, true)
	}
	in.record("wait", Late, false)
	require.NoError(t, in.check())
	in.record("wait", Twice, false)
	require.EqualError(t, in.check(), `the fault "twice" was never injected into the scenario "wait"`)
	in.record("wait", Twice, true)
	in.record("wait", Late, false)
	in.record("wait", Late, false)
	require.EqualError(t, in.check(), "the fault was not injected in 4 of 7 runs")
}

func TestExtraRequestsDoNotDivertFault(t *testing.T) {
	g := newGate(Late, requestID{name: "release", write: true, step: 1})
	release, renew := Request{Name: "release", Write: true}, Request{Name: "renew", Write: true}
	g.startStep(0)
	require.Equal(t, None, g.admit(release))
	g.startStep(1)
	require.Equal(t, None, g.admit(renew))
	g.startStep(2)
	require.Equal(t, Late, g.admit(release), "the request is a step late")
	require.Equal(t, None, g.admit(release), "a retry")
}
