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

// The annotations of a Lease. client-go leaves them behind when it takes over, so those of a holder
// count only while holderIdentity ends with its ID.
const (
	nameKey  = "lockctl/name" // of the lock; only in Leases that this package has made
	idKey    = "lockctl/id"
	ownerKey = "lockctl/owner"
	ttlKey   = "lockctl/ttl"   // more exact than leaseDurationSeconds
	tokenKey = "lockctl/token" // from the first renewal on: until then it is the resourceVersion
)

// A lease is the object of Kubernetes. Its methods return changed copies.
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
	const beginning = 40
	words := strings.Join(strings.FieldsFunc(strings.ToLower(name), func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < '0' || r > '9')
	}), "-")
	sum := sha256.Sum256([]byte(name))
	return strings.TrimPrefix(fmt.Sprintf("%.*s-%x", beginning, words, sum[:10]), "-")
}

// absent stands for the Lease of a lock that has none. To write it creates it.
func absent(name string) lease {
	return lease{ObjectMeta: metav1.ObjectMeta{
		Name:        LeaseName(name),
		Labels:      map[string]string{"app.kubernetes.io/managed-by": "lockctl"},
		Annotations: map[string]string{nameKey: name},
	}}
}

func (l lease) exists() bool { return l.ResourceVersion != "" }

// disposable reports whether nobody would miss the Lease, and to delete it takes effect at once.
func (l lease) disposable() bool { return l.Annotations[nameKey] != "" && len(l.Finalizers) == 0 }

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

// id is that of the hold, "" if the Lease is free. Other programs use one identity for all their terms.
func (l lease) id() string {
	switch {
	case l.Spec.Holder == "":
		return ""
	case l.foreign():
		return fmt.Sprintf("%s@%d", l.Spec.Holder, max(0, l.Spec.Acquired.Unix()))
	}
	return l.Annotations[idKey]
}

// ttl is for how long the holder counts on the Lease. One that doesn't say is never taken over.
func (l lease) ttl() time.Duration {
	if ttl, err := time.ParseDuration(l.Annotations[ttlKey]); err == nil && ttl > 0 && !l.foreign() {
		return ttl
	}
	if l.Spec.Seconds <= 0 {
		return math.MaxInt32 * time.Second
	}
	return time.Duration(l.Spec.Seconds) * time.Second
}

// revision is the resourceVersion, or 0 if that is no number of 63 bits.
func (l lease) revision() uint64 { return number(l.ResourceVersion) }

func (l lease) token() uint64 {
	if token := number(l.Annotations[tokenKey]); token != 0 {
		return token
	}
	return l.revision()
}

func number(text string) uint64 {
	n, err := strconv.ParseUint(text, 10, 63)
	if err != nil {
		return 0
	}
	return n
}

// released is the Lease without a holder.
func (l lease) released() lease {
	annotations := map[string]string{}
	maps.Copy(annotations, l.Annotations)
	for _, key := range []string{idKey, ownerKey, ttlKey, tokenKey} {
		delete(annotations, key)
	}
	l.Annotations, l.Spec.Holder = annotations, ""
	return l
}

// heldBy is the Lease after that hold has taken or renewed it.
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
	// client-go compares times by the second. It would miss this renewal, and count from the one before.
	if l.Spec.Renewed.Unix() == now.Unix() {
		next.Spec.Seconds++
	}
	return next
}

// identity is the holder as kubectl shows it: the host, which is the pod's name, and the ID.
func identity(hold driver.Lease) string {
	var owner struct{ Host string }
	_ = json.Unmarshal(hold.Value, &owner) // the ID alone will do
	return strings.TrimPrefix(owner.Host+"_"+hold.ID, "_")
}

// toDriver is the hold of the lock called name, which has so much time left.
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

// foreignValue describes another program's holder. One that has acquired its Lease, unlike a node that
// only shows that it lives, is put as package election stores a leader, without a term. Otherwise
// observers would see no leader while client-go leads, and every operator would be a lock held for too long.
func (l lease) foreignValue() []byte {
	if l.Spec.Acquired.IsZero() {
		return []byte(l.Spec.Holder)
	}
	type object = map[string]any
	host, _, _ := strings.Cut(l.Spec.Holder, "_") // by custom, a random ID follows
	value, _ := json.Marshal(object{              // texts and times always encode
		"kind": recipes.KindElection, "program": "another program", "host": fmt.Sprintf("%.253s", host), "since": l.Spec.Acquired,
		"published": object{"lead": object{"since": l.Spec.Acquired}},
	})
	return value
}
