package tlsconfig_test

import (
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/connect/tlsconfig"
)

func TestEncryptedKey(t *testing.T) {
	t.Parallel()
	for block, encrypted := range map[*pem.Block]bool{
		{Type: "ENCRYPTED PRIVATE KEY"}: true,
		{Type: "RSA PRIVATE KEY", Headers: map[string]string{"Proc-Type": "4,ENCRYPTED"}}: true,
		{Type: "PRIVATE KEY"}: false,
	} {
		file := filepath.Join(t.TempDir(), "key.pem")
		require.NoError(t, os.WriteFile(file, pem.EncodeToMemory(block), 0o600))
		_, err := tlsconfig.Load(tlsconfig.Settings{Level: tlsconfig.VerifyFull, Cert: file, Key: file})
		require.Error(t, err)
		require.Equal(t, encrypted, errors.Is(err, tlsconfig.ErrEncryptedKey), "%s: %v", block.Type, err)
	}
}
