package redis

import (
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// The keys of recipes start with a hash tag (see cluster.go), recipesPrefix, Options.Prefix and "#", and end with one of these:
//
//	data         a hash: the rows, the sessions ("~ID") and their lanes ("~ID LANE"), "revision", "spaces", and the head
//	             of each log ("log:SPACE"); its existence marks the prefix as one that uses recipes
//	index        a sorted set in lexical order: the members, and each session's entries ("~SESSION ID MEMBER")
//	items        a sorted set: the items of work queues by state and delivery order; see lua/item_index.lua
//	sessions     a sorted set: the sessions by expiry
//	log:SPACE    a stream: the recent changes in a space, so that a watch does not read those of other recipes
//	queue-…      a sorted set: the members of the joint lease with that ID
//	rate NAME    a string: the row of a rate limiter, which may expire
//	expiring     like index, for the rows that expire; it also orders them by deadline ("@DEADLINE VERSION MEMBER")
//
// A member identifies a row. It is "SPACE NAME " for a register, and is followed by a revision of 16 digits for an entry.
// Session IDs are hexadecimal, so they cannot be confused with driver.SpaceRecord, which also starts with "~".
// A row consists of these fields, separated by spaces:
//
//	register     version, creation time, deadline or 0, value
//	entry        version, creation time, token, session, ID, lease, number of the last update, hash tag of the lock, value
//	session      TTL, expiry, horizon (the time until which its joint leases must last)
//
// Creation times are in Unix microseconds, and other times in milliseconds.
const (
	recipesPrefix = "lockctl:recipes:" // with the tag, it matches reservedKey, so no version lists these keys as locks
	hintPrefix    = "lockctl:hints:"   // followed by Options.Prefix and an escaped topic, it is a pub/sub channel
)

// escape encodes a name without the bytes that delimit members, keys and ranges. It preserves prefixes.
var escape = strings.NewReplacer("%", "%25", " ", "%20", "#", "%23", "\x00", "%00", "\xff", "%FF",
	"\t", "%09", "\n", "%0A", "\v", "%0B", "\f", "%0C", "\r", "%0D").Replace

// recipeKey returns the key of recipes with the given hash tag and suffix.
func (l layout) recipeKey(tag, suffix string) string {
	return tag + recipesPrefix + l.prefix + "#" + suffix
}

// queueMember returns the member of a register, which is also the start of the members of a queue's entries.
func queueMember(q driver.Queue) string { return q.Space + " " + escape(q.Name) + " " }

func memberOf(key txstore.Key) string {
	if key.ID == "" {
		return queueMember(key.Queue)
	}
	return fmt.Sprintf("%s%016d", queueMember(key.Queue), key.Revision)
}

// namePrefix returns the text that follows the space in every member in scope.
func namePrefix(scope driver.Scope) string {
	if scope.Prefix {
		return escape(scope.Name)
	}
	return escape(scope.Name) + " "
}

var errMalformed = errors.New("malformed recipe data in the reply from the server")

// A fields reads the space-separated fields of a member, row or change. It sets *err if one is malformed.
type fields struct {
	rest string
	err  *error
}

func (f *fields) text() string {
	field, rest, ok := strings.Cut(f.rest, " ")
	f.rest = rest
	if !ok {
		*f.err = errMalformed
	}
	return field
}

func (f *fields) number() int64 { return f.parse(f.text()) }

func (f *fields) parse(text string) int64 {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		*f.err = errMalformed
	}
	return n
}

// A storedRow is a row with its deadline.
type storedRow struct {
	txstore.Row
	deadline int64 // in Unix milliseconds, or 0
}

// key parses the remaining fields as a member. It does not set the ID.
func (f *fields) key() (key txstore.Key) {
	key.Queue.Space = f.text()
	name, err := url.PathUnescape(f.text())
	if err != nil {
		*f.err = errMalformed
	}
	key.Queue.Name = name
	if f.rest != "" {
		key.Revision = uint64(f.parse(f.rest))
	}
	return key
}

// row parses the remaining fields as the row of a member.
func (f *fields) row(member string) (r storedRow) {
	r.Key = (&fields{member, f.err}).key()
	r.Version, r.Created = uint64(f.number()), time.UnixMicro(f.number()).UTC()
	if r.Revision == 0 {
		r.deadline = f.number()
	} else {
		r.Token, r.Session, r.ID, r.Lease = uint64(f.number()), f.text(), f.text(), f.text()
		f.text() // the number of the last update
		f.text() // the hash tag
	}
	r.Value = []byte(f.rest)
	return r
}

// wrongKind reports whether r is a register in a space of entries, or the reverse.
func wrongKind(r txstore.Row) bool { return r.Queue.IsRegister() != (r.Revision == 0) }
