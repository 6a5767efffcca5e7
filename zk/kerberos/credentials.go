package kerberos

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/jcmturner/gokrb5/v8/credentials"
	"github.com/jcmturner/gokrb5/v8/keytab"

	"github.com/lockctl/lockctl/internal/input/limitfile"
	"github.com/lockctl/lockctl/zk/internal/sasl"
)

// readFile refuses pipes, because rereading one would block.
func readFile(path string) ([]byte, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	data, err := limitfile.Read(path, limitfile.Config)
	return slices.Clip(data), err // the library's decoders would read into spare capacity
}

// readKeytab returns the first principal that matches want, and a keytab with only its AES keys.
func readKeytab(path, want string) (client principal, keys *keytab.Keytab, err error) {
	data, err := readFile(path)
	if err != nil {
		return client, nil, invalidf("keytab", "cannot be read: %v; correct keytab=, or remove it to use the ticket from kinit", err)
	}
	all, keys := keytab.New(), keytab.New()
	if !succeeds(func() error { return all.Unmarshal(data) }) {
		return client, nil, invalidf("keytab", "%s is malformed: check it with klist -k", path)
	}
	for _, e := range all.Entries {
		if p := parsePrincipal(e.Principal.String()); p.matches(want) && slices.Contains(aesTypes, e.Key.KeyType) {
			client, want = p, p.String()
			e.Timestamp = time.Unix(int64(e.KVNO), 0) // the library picks the newest key by time instead of version
			keys.Entries = append(keys.Entries, e)
		}
	}
	if len(keys.Entries) == 0 {
		return client, nil, invalidf("keytab", "%s has no AES key for %s: list its keys with klist -ke", path, cmp.Or(want, "any principal"))
	}
	return client, keys, nil
}

// readCCache returns the ticket-granting ticket in a credential cache, whose principal must match want.
func readCCache(name, want string) (tgt ticket, err error) {
	const remedy = "run kinit, or set keytab=FILE"
	if kind, _, ok := strings.Cut(name, ":"); ok && slices.Contains([]string{"API", "DIR", "KCM", "KEYRING", "MEMORY", "MSLSA"}, kind) {
		return tgt, invalidf("Kerberos credential cache", "has the unsupported type %s: run kinit -c FILE:PATH, and set ccache=PATH", kind)
	}
	path := strings.TrimPrefix(name, "FILE:")
	data, err := readFile(path)
	if err != nil {
		return tgt, sasl.Deniedf("cannot read the Kerberos credential cache: %v; %s", err, remedy)
	}
	var cache credentials.CCache
	if !succeeds(func() error { return cache.Unmarshal(data) }) {
		return tgt, sasl.Deniedf("the Kerberos credential cache %s is malformed: %s", path, remedy)
	}
	client := principal{cache.GetClientPrincipalName(), cache.GetClientRealm()}
	entry, found := cache.GetEntry(parsePrincipal("krbtgt/" + client.realm).name)
	switch {
	case !client.matches(want):
		return tgt, sasl.Deniedf("the Kerberos credential cache %s belongs to %s: run kinit %s", path, client, want)
	case !found || !succeeds(func() error { return tgt.sealed.Unmarshal(entry.Ticket) }):
		return tgt, sasl.Deniedf("the Kerberos credential cache %s has no ticket-granting ticket: %s", path, remedy)
	case time.Now().After(entry.EndTime):
		return tgt, sasl.Deniedf("the Kerberos ticket of %s in %s expired at %s: %s", client, path, entry.EndTime.UTC().Format(time.RFC3339), remedy)
	}
	return ticket{client, tgt.sealed, entry.Key, entry.EndTime}, nil
}
