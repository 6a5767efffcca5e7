package zk

import (
	"strings"

	gozk "github.com/go-zookeeper/zk"
)

// parseACL parses the acl parameter, which has the syntax of zkCli's setAcl. Errors omit the text, because the ID of a
// digest entry is a password hash.
func parseACL(text string) (acl []gozk.ACL, err error) {
	const letters = "rwcda" // in the order of the permission bits
	for entry := range strings.SplitSeq(text, ",") {
		scheme, rest, _ := strings.Cut(entry, ":")
		end := strings.LastIndex(rest, ":")
		perms := rest[end+1:]
		if scheme == "" || end < 0 || end == 0 && scheme != "auth" || perms == "" || strings.Trim(perms, letters) != "" {
			return nil, invalid("backend URL", "has an invalid acl: expected SCHEME:ID:PERMISSIONS entries, such as sasl:ann:cdrwa,world:anyone:r")
		}
		parsed := gozk.ACL{Scheme: scheme, ID: rest[:end]}
		for _, letter := range perms {
			parsed.Perms |= 1 << strings.IndexRune(letters, letter)
		}
		acl = append(acl, parsed)
	}
	return acl, nil
}
