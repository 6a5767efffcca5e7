package sasl

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDigestVerifiesTheServer(t *testing.T) {
	t.Parallel()
	challenged := func() *digestExchange {
		e := &digestExchange{user: "ann", password: "secret", started: true}
		_, _, err := e.Next([]byte(`realm="zk-sasl-md5",nonce="abc"`))
		require.NoError(t, err)
		return e
	}
	first, second := challenged(), challenged()
	_, done, err := first.Next([]byte(first.proof))
	require.NoError(t, err)
	require.True(t, done)
	_, _, err = second.Next([]byte(first.proof))
	require.ErrorIs(t, err, ErrUnverified)
}
