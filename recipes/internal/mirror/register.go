package mirror

import "github.com/lockctl/lockctl/recipes/driver"

// A Register mirrors the decoded value of a register. On stores that implement a write by replacing one entry with
// another, it may briefly contain both. The zero value is an empty register.
type Register[T any] struct {
	versions *List[version[T], versionKeyer[T]] // allocated on demand, because most locks never have a value
}

type version[T any] struct {
	id       string
	revision uint64
	value    T
}

type versionKeyer[T any] struct{}

func (versionKeyer[T]) Key(v version[T]) (id string, order uint64) { return v.id, v.revision }

// Put records the decoded value of an entry. It uses only the entry's ID and Revision.
func (r *Register[T]) Put(e driver.Entry, value T) {
	if r.versions == nil {
		r.versions = &List[version[T], versionKeyer[T]]{}
	}
	r.versions.Put(version[T]{e.ID, e.Revision, value})
}

// Remove removes the entry with the given ID, if there is one.
func (r *Register[T]) Remove(id string) {
	if r.versions != nil {
		r.versions.Remove(id)
	}
}

// Latest returns the current value, or the zero value if there is none.
func (r *Register[T]) Latest() (value T) {
	if !r.Empty() {
		value = r.versions.entries[r.versions.Len()-1].value
	}
	return value
}

// Empty reports whether the register has no value.
func (r *Register[T]) Empty() bool { return r.versions == nil || r.versions.Len() == 0 }
