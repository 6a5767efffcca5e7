package tlsconfig_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/connect/tlsconfig"
	"github.com/lockctl/lockctl/internal/testing/tlsfront"
)

func TestLoaderKeepsOldPairDuringRotation(t *testing.T) {
	t.Parallel()
	old, fresh := tlsfront.Start(t, ""), tlsfront.Start(t, "")
	files, err := tlsconfig.Load(tlsconfig.Settings{Level: tlsconfig.VerifyFull, CACert: old.CA, Cert: old.Cert, Key: old.Key})
	require.NoError(t, err)
	first := files.Config()
	replace := func(file, source string) {
		data, err := os.ReadFile(source)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(file, data, 0o600))
	}
	replace(old.Key, fresh.Key)
	require.Equal(t, first.Certificates, files.Config().Certificates)
	replace(old.Cert, fresh.Cert)
	require.NotEqual(t, first.Certificates, files.Config().Certificates)
	require.True(t, first.RootCAs.Equal(files.Config().RootCAs))
	replace(old.CA, fresh.CA)
	require.False(t, first.RootCAs.Equal(files.Config().RootCAs))
}

func TestCertificatesWithByteOrderMark(t *testing.T) {
	t.Parallel()
	front := tlsfront.Start(t, "")
	for _, file := range []string{front.CA, front.Cert, front.Key} {
		data, err := os.ReadFile(file)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(file, append([]byte("\uFEFF"), data...), 0o600))
	}
	_, err := tlsconfig.Load(tlsconfig.Settings{Level: tlsconfig.VerifyFull, CACert: front.CA, Cert: front.Cert, Key: front.Key})
	require.NoError(t, err)
}
