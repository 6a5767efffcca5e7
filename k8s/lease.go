package k8s

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"strconv"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

const apiVersion = "coordination.k8s.io/v1"

// The annotations of a Lease. client-go leaves them in place when it takes over, so a holder's annotations are valid
// only while holderIdentity ends with its ID.
const (
	nameKey  = "lockctl/name" // the lock's name; only on Leases that this package created
	idKey    = "lockctl/id"
	ownerKey = "lockctl/owner"
	ttlKey   = "lockctl/ttl"   // more precise than leaseDurationSeconds
	tokenKey = "lockctl/token" // set by the first renewal; until then, the token is the resourceVersion
)

// A lease is a Kubernetes Lease object. Its methods return modified copies.
type lease struct {
	metav1.TypeMeta
	metav1.ObjectMeta `json:"metadata"`
	Spec              struct {
		Holder          string           `json:"holderIdentity,omitempty"`
		Seconds         int32            `json:"leaseDurationSeconds,omitempty"`
		Acquired        metav1.MicroTime `json:"acquireTime"`
		Renewed         metav1.MicroTime `json:"renewTime"`
		Transitions     int32            `json:"leaseTransitions"`
		Strategy        string           `json:"strategy,omitempty"`
		PreferredHolder string           `json:"preferredHolder,omitempty"`
	} `json:"spec"`
}

// LeaseName returns the name of the Lease that stores the lock or election with the given name. A valid Kubernetes
// name (lowercase letters, digits, hyphens and dots) is returned unchanged. Any other name is converted to a
// sanitized prefix followed by a hash.
func LeaseName(name string) string {
	if len(validation.IsDNS1123Subdomain(name)) == 0 {
		return name
	}
	const maxPrefixLen = 40
	words := strings.Join(strings.FieldsFunc(strings.ToLower(name), func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < '0' || r > '9')
	}), "-")
	sum := sha256.Sum256([]byte(name))
	return strings.TrimPrefix(fmt.Sprintf("%.*s-%x", maxPrefixLen, words, sum[:10]), "-")
}

// newLease returns the Lease for a lock that does not have one yet. Writing it creates it.
func newLease(name string) lease {
	return lease{ObjectMeta: metav1.ObjectMeta{
		Name:        LeaseName(name),
		Labels:      map[string]string{"app.kubernetes.io/managed-by": "lockctl"},
		Annotations: map[string]string{nameKey: name},
	}}
}

func (l lease) exists() bool { return l.ResourceVersion != "" }

// deletable reports whether this package created the Lease, and no finalizer would delay its deletion.
func (l lease) deletable() bool { return l.Annotations[nameKey] != "" && len(l.Finalizers) == 0 }

// lockName is the inverse of LeaseName.
func (l lease) lockName() string {
	if name := l.Annotations[nameKey]; name != "" && LeaseName(name) == l.Name {
		return name
	}
	return l.Name
}

// foreign reports whether the holder is not a client of this package.
func (l lease) foreign() bool {
	id := l.Annotations[idKey]
	return id == "" || !strings.HasSuffix(l.Spec.Holder, id)
}

// id returns the ID of the hold, or "" if the Lease is free. Other programs keep one identity across terms, so their
// IDs include the acquire time.
func (l lease) id() string {
	switch {
	case l.Spec.Holder == "":
		return ""
	case l.foreign():
		return fmt.Sprintf("%s@%d", l.Spec.Holder, max(0, l.Spec.Acquired.Unix()))
	}
	return l.Annotations[idKey]
}

// ttl returns how long the holder relies on the Lease. A Lease without a duration is never taken over.
func (l lease) ttl() time.Duration {
	if ttl, err := time.ParseDuration(l.Annotations[ttlKey]); err == nil && ttl > 0 && !l.foreign() {
		return ttl
	}
	if l.Spec.Seconds <= 0 {
		return math.MaxInt32 * time.Second
	}
	return time.Duration(l.Spec.Seconds) * time.Second
}

// revision returns the resourceVersion, or 0 if it is not a 63-bit number.
func (l lease) revision() uint64 { return parseUint63(l.ResourceVersion) }

func (l lease) token() uint64 {
	if token := parseUint63(l.Annotations[tokenKey]); token != 0 {
		return token
	}
	return l.revision()
}

func parseUint63(text string) uint64 {
	n, err := strconv.ParseUint(text, 10, 63)
	if err != nil {
		return 0
	}
	return n
}

// released returns the Lease without a holder.
func (l lease) released() lease {
	annotations := map[string]string{}
	maps.Copy(annotations, l.Annotations)
	for _, key := range []string{idKey, ownerKey, ttlKey, tokenKey} {
		delete(annotations, key)
	}
	l.Annotations, l.Spec.Holder = annotations, ""
	return l
}

// reassigned returns the Lease with another ID for its hold.
func (l lease) reassigned(id string) lease {
	l.Spec.Holder = strings.TrimSuffix(l.Spec.Holder, l.Annotations[idKey]) + id
	l.Annotations = maps.Clone(l.Annotations)
	l.Annotations[idKey], l.Annotations[tokenKey] = id, strconv.FormatUint(l.token(), 10)
	return l
}

// heldBy returns the Lease as acquired or renewed by hold.
func (l lease) heldBy(hold driver.Lease, ttl time.Duration, now time.Time) lease {
	next := l.released()
	next.Annotations[idKey], next.Annotations[ownerKey], next.Annotations[ttlKey] = hold.ID, string(hold.Value), ttl.String()
	next.Spec.Renewed = metav1.NewMicroTime(now)
	next.Spec.Seconds = int32(min(math.Ceil(ttl.Seconds()), math.MaxInt32-1))
	if l.id() != hold.ID {
		next.Spec.Holder, next.Spec.Acquired = identity(hold), next.Spec.Renewed
		if l.exists() && l.Spec.Transitions < math.MaxInt32 {
			next.Spec.Transitions++
		}
		return next
	}
	next.Spec.Holder = l.Spec.Holder
	next.Annotations[tokenKey] = strconv.FormatUint(cmp.Or(hold.Token, l.token()), 10)
	// client-go compares times in whole seconds. Without another change, it would miss this renewal and count from the
	// previous one.
	if l.Spec.Renewed.Unix() == now.Unix() {
		next.Spec.Seconds++
	}
	return next
}

// identity returns the holderIdentity that kubectl shows: the host, which is the pod's name, and the hold's ID.
func identity(hold driver.Lease) string {
	var owner struct{ Host string }
	_ = json.Unmarshal(hold.Value, &owner) // on failure, the ID alone is enough
	return strings.TrimPrefix(owner.Host+"_"+hold.ID, "_")
}

// toDriver converts the Lease to a driver.Lease with the given lock name and remaining time.
func (l lease) toDriver(name string, left time.Duration) driver.Lease {
	hold := driver.Lease{Name: name, ID: l.id(), Left: left}
	if !l.Spec.Renewed.IsZero() {
		hold.Due = l.Spec.Renewed.Add(l.ttl())
	}
	if l.foreign() {
		hold.Value, hold.Created = l.foreignValue(), l.Spec.Acquired.Time
	} else {
		hold.Value, hold.Token = []byte(l.Annotations[ownerKey]), l.token()
	}
	return hold
}

// foreignValue describes another program's holder. If the Lease has an acquire time, which a node's heartbeat Lease
// does not, the holder is encoded as an election leader without a term. Otherwise, observers would see no leader while
// client-go leads, and every Kubernetes operator would appear as a lock that is held for too long.
func (l lease) foreignValue() []byte {
	if l.Spec.Acquired.IsZero() {
		return []byte(l.Spec.Holder)
	}
	type object = map[string]any
	host, _, _ := strings.Cut(l.Spec.Holder, "_") // by convention, a random ID follows the host
	value, _ := json.Marshal(object{              // strings and times always encode
		"kind": recipes.KindElection, "program": "another program", "host": fmt.Sprintf("%.253s", host), "since": l.Spec.Acquired,
		"published": object{"lead": object{"since": l.Spec.Acquired}},
	})
	return value
}
