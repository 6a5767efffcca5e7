package kerberos

import (
	"bytes"
	"encoding/asn1"
	"os"
	"path/filepath"
	"testing"

	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/gssapi"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/zk/internal/sasl"
)

func TestExchangeVerifiesTheServer(t *testing.T) {
	t.Parallel()
	key := func(b byte) types.EncryptionKey {
		return types.EncryptionKey{KeyType: aesTypes[0], KeyValue: bytes.Repeat([]byte{b}, 32)}
	}
	must := func(data []byte, err error) []byte {
		require.NoError(t, err)
		return data
	}
	for name, c := range map[string]struct {
		replyKey, offerKey byte // 0 is the ticket's key
		subkey             types.EncryptionKey
		skew               int
		want               error
	}{
		"valid":             {},
		"subkey":            {subkey: key(1), offerKey: 1},
		"wrong key":         {replyKey: 1, want: sasl.ErrUnverified},
		"another timestamp": {skew: 1, want: sasl.ErrUnverified},
		"wrong signature":   {offerKey: 1, want: sasl.ErrUnverified},
	} {
		p := parsePrincipal("app@A.TEST")
		e := &exchange{ticket: ticket{client: p, key: key(0), sealed: messages.Ticket{SName: p.name}}}
		_, _, err := e.Next(nil)
		require.NoError(t, err)
		echo := messages.EncAPRepPart{CTime: e.sent.CTime, Cusec: e.sent.Cusec + c.skew, Subkey: c.subkey}
		sealed, err := crypto.GetEncryptedData(must(asn1.MarshalWithParams(echo, "application,explicit,tag:27")), key(c.replyKey), keyusage.AP_REP_ENCPART, 0)
		require.NoError(t, err)
		reply := must(asn1.MarshalWithParams(messages.APRep{PVNO: 5, MsgType: 15, EncPart: sealed}, "application,explicit,tag:15"))
		_, _, err = e.Next(must(asn1.Marshal(asn1.RawValue{Class: asn1.ClassApplication, IsCompound: true, Bytes: append([]byte(replyPrefix), reply...)})))
		if err == nil {
			offer := gssapi.WrapToken{Flags: 1, EC: 12, Payload: []byte{noSecurityLayer, 0, 0, 0}}
			require.NoError(t, offer.SetCheckSum(key(c.offerKey), keyusage.GSSAPI_ACCEPTOR_SEAL))
			_, _, err = e.Next(must(offer.Marshal()))
		}
		require.ErrorIs(t, err, c.want, name)
	}
}

func TestProfile(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"krb5.conf": "includedir " + dir + "\n[libdefaults]\n\tdefault_ccache_name = KCM:\n[domain_realm]\n.a.test = A\nb.a.test = B",
		"realm":     "[realms]\nA = {\nauth_to_local_names = {\nkdc = user\n}\n# kdc = old\nkdc = one\nkdc = [::1]:750\n}\nB =\n{\nkdc = two\n}",
		"realm.bak": "[realms]\nA = {\nkdc = backup\n}",
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	t.Setenv("KRB5_CONFIG", dir+"/missing:"+dir+"/krb5.conf")
	t.Setenv("KRB5CCNAME", "")
	p, err := readProfile("")
	require.NoError(t, err)
	require.Equal(t, []string{"one", "[::1]:750"}, p["realms A kdc"])
	require.Equal(t, "two", p.first("realms B kdc"))
	for host, realm := range map[string]string{"x.y.a.test": "A", "b.a.test": "B", "x.b.a.test": "B", "a.test": ""} {
		require.Equal(t, realm, p.realmOf(host), host)
	}
	require.Equal(t, "KCM:", p.defaultCCache())
	t.Setenv("KRB5CCNAME", "FILE:own")
	require.Equal(t, "FILE:own", p.defaultCCache())
}
