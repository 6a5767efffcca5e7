package console

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/recipes"
)

// A card is one object as it was at one revision. It never changes; what is rendered
// from it is rendered when it is first wanted, once. There are very many, so it is small.
type card struct {
	hub      *hub
	key      string
	revision uint64
	backend  *backendView // as it was, which many cards share
	object   recipes.Object
	holds    holds
	stale    bool   // its backend was lost at this revision
	listed   uint64 // the revision at which its row became as it is
	place    *place

	listRow  lazy[json.RawMessage]
	limited  lazy[fragment] // on its own page
	complete lazy[fragment] // the same without a limit
}

// A place is what lists sort and filter an object by. What has gone keeps the one that it had.
type place struct {
	name    string
	words   string // what the filter looks at, if crowd is nil
	crowd   func() string
	kind    recipes.Kind
	backend string
	since   int64 // see sinceKey
	waiting int
	holder  lazy[string]
}

func (p *place) search() string {
	if p.crowd != nil {
		return p.crowd()
	}
	return p.words
}

// lazy is what is made when it is first wanted, once.
type lazy[T any] struct{ made atomic.Pointer[once[T]] }

type once[T any] struct {
	sync.Once
	made T
}

func (l *lazy[T]) get(do func() T) T {
	o := l.made.Load()
	for o == nil {
		l.made.CompareAndSwap(nil, new(once[T]))
		o = l.made.Load()
	}
	o.Do(func() { o.made = do() })
	return o.made
}

// drop forgets it, until it is wanted again.
func (l *lazy[T]) drop() { l.made.Store(nil) }

// A fragment is a piece of a page: as it stands in the first page, and as the
// message that puts it into pages that are open, which is made when one wants it.
type fragment struct {
	html    []byte
	message func() json.RawMessage
}

func partFragment(id string, html []byte) fragment {
	return fragment{html, sync.OnceValue(func() json.RawMessage { return encode(partMessage{ID: id, HTML: string(html)}) })}
}

// cardKey names an object among all backends, in plain ASCII: a name need not even
// be UTF-8 if another program made it. The key stays while the kind of a lock changes.
func cardKey(backend string, o recipes.Object) string {
	return url.QueryEscape(backend) + "/" + string(o.Kind.Family()) + "/" + keyOf(o.Name)
}

// keyOf is a name or an ID as a key, in plain ASCII. Of one that is longer than any of ours it is the
// beginning and a hash.
func keyOf(id string) string {
	if len(id) <= maxName {
		return url.QueryEscape(id)
	}
	hash := sha256.Sum256([]byte(id))
	return url.QueryEscape(id[:maxShown]) + "!" + hex.EncodeToString(hash[:]) // no escaped name has a "!"
}

// newCard makes the card of an object. One that is gone keeps the place that it had, if it was there before.
func newCard(h *hub, key string, at *backendView, o recipes.Object, record holds, stale bool, before *card) *card {
	c := &card{hub: h, key: key, revision: h.revision, listed: h.revision, backend: at, object: o, holds: record, stale: stale}
	if o.Gone() && before != nil {
		c.place = before.place
	} else {
		c.place = newPlace(c)
	}
	return c
}

func (c *card) now() time.Time { return c.hub.now() }

// newPlace reads the words at once, so that a list of all objects is filtered quickly, but for a crowd that is looked
// at again with each who comes.
func newPlace(c *card) *place {
	const crowd = 1000
	o := c.object
	p := &place{
		name: strings.ToLower(o.Name[:min(len(o.Name), maxName)]), kind: o.Kind, backend: strings.ToLower(c.backend.Name),
		since: sinceKey(o), waiting: len(o.Entries) - o.Holding,
	}
	// Of an object of which only the name can be read, that is all that it is found by.
	words := func() string {
		return guarded(func() string { return searchText(c) }, func(string) string { return p.name })
	}
	if len(o.Entries) > crowd {
		p.crowd = sync.OnceValue(words)
	} else {
		p.words = words()
	}
	return p
}

// holder is what the object is sorted by as its holder: the name, if no more can be read.
func (c *card) holder() string {
	return c.place.holder.get(func() string {
		return guarded(func() string { return newObjectView(c, c.now()).holder() }, func(string) string { return c.place.name })
	})
}

// row is the message that puts the object into a list of all there are, or takes it off.
func (c *card) row() json.RawMessage {
	if c.object.Gone() {
		return encode(rowMessage{Key: c.key})
	}
	return c.rowInPlace()
}

// rowInPlace is the same for a list that shows for a while what has gone.
func (c *card) rowInPlace() json.RawMessage {
	return c.listRow.get(func() json.RawMessage {
		c.hub.rendered.add(c)
		return encode(rowMessage{Key: c.key, HTML: string(c.render())})
	})
}

func (c *card) render() []byte {
	if c.object.Gone() {
		return render(objectRow(newGoneRow(c)))
	}
	return guarded(
		func() []byte { return render(objectRow(newRowModel(c, c.now()))) },
		func(problem string) []byte { return render(objectRow(newBrokenRow(c, c.now(), problem))) })
}

// html is the row as the first page has it.
func (c *card) html() []byte {
	var m rowMessage
	if err := json.Unmarshal(c.row(), &m); err != nil {
		panic(err) // we have written it
	}
	return []byte(m.HTML)
}

// keptRows is how many rows are kept for others who want them. Rendered again is what nobody has looked at for long.
const keptRows = 4096

// A rowCache has the cards whose rows were rendered last.
type rowCache struct {
	cards [keptRows]atomic.Pointer[card]
	added atomic.Uint64
}

func (s *rowCache) add(c *card) {
	if oldest := s.cards[s.added.Add(1)%keptRows].Swap(c); oldest != nil {
		oldest.listRow.drop()
	}
}

// detail is the object on its own page.
func (c *card) detail() fragment {
	return c.limited.get(func() fragment { return c.page(maxQueue, "") })
}

// whole is the same without a limit.
func (c *card) whole() fragment {
	return c.complete.get(func() fragment { return c.page(math.MaxInt, "") })
}

func (c *card) page(limit int, reason string) fragment {
	return partFragment("object", guarded(
		func() []byte { return render(objectDetail(newDetailModel(c, c.now(), limit, reason))) },
		func(problem string) []byte {
			return render(brokenDetail(newText(c.object.Name), newKindView(c.object.Kind), problem))
		}))
}

// guarded makes something of one object. Should what is stored of it make that panic, it is shown as one
// that can't be, and all others are not touched.
func guarded[T any](do func() T, instead func(problem string) T) (made T) {
	defer func() {
		if p := recover(); p != nil {
			made = instead(escape(fmt.Sprint(p), maxShown))
		}
	}()
	return do()
}

// part is the card as a part of its own page.
func (c *card) part(v view) part {
	p := part{id: "object", revision: c.revision, fragment: c.detail}
	switch {
	case v.reason != "": // few ask for it
		limit := maxQueue
		if v.whole {
			limit = math.MaxInt
		}
		p.fragment = sync.OnceValue(func() fragment { return c.page(limit, v.reason) })
	case v.whole:
		p.fragment = c.whole
	}
	return p
}

// A part is a piece of a page that is there once, and replaced as a whole.
type part struct {
	id       string
	revision uint64
	fragment func() fragment
}

func newPart(revision uint64, id string, content templ.Component) part {
	return part{id, revision, sync.OnceValue(func() fragment { return partFragment(id, render(content)) })}
}

// newStatus makes the parts that show the state of the backends.
func newStatus(revision uint64, backends []backendView) []part {
	return []part{
		newPart(revision, "alerts", alerts(backends)),
		newPart(revision, "backends", backendList(backends)),
		newPart(revision, "empty", emptyList(backends)),
	}
}

// raw writes what was rendered, and so escaped, before.
func raw(html []byte) templ.Component {
	return templ.ComponentFunc(func(_ context.Context, w io.Writer) error {
		_, err := w.Write(html)
		return err
	})
}

// searchText is what the filter looks at, in lower case: of all who take part the hosts,
// programs and labels, and of the first of them all that names them.
func searchText(c *card) string {
	const maxEntries, maxLength = 50, 4000
	o := c.object
	words := []string{newText(o.Name).Whole, newKindView(o.Kind).Word.Whole, c.backend.Name, c.backend.Engine}
	for _, e := range o.Entries[:min(maxEntries, len(o.Entries))] {
		words = append(words, ownerOf(e).words()...)
		words = append(words, newText(e.Session).Whole, newText(e.Part).Whole)
	}
	if w, ok := recipes.WrittenOf(o.State); ok {
		words = append(words, ownerText(w.By).words()...)
	}
	if s, ok := o.State.(recipes.QueueState); ok {
		for _, item := range s.Items[:min(maxEntries, len(s.Items))] {
			words = append(words, newText(item.ID).Whole)
		}
		if s.Pause != nil {
			words = append(words, newText(s.Pause.String()).Whole)
		}
	}
	if c.stale {
		words = append(words, "stale")
	}
	first := clip(strings.Join(words, " "), maxLength)
	return strings.ToLower(strings.Join(append(everyone(o.Entries), first), " "))
}

// maxEveryone is how many bytes of names a row can be found by: those of more than a thousand members
// who have nothing in common.
const maxEveryone = 64 << 10

// everyone is the distinct hosts, programs and labels of those who take part.
func everyone(entries []recipes.Entry) []string {
	var names []string
	size := 0
	seen := map[string]bool{"": true}
	for _, e := range entries {
		for _, name := range []string{e.Owner.Host, e.Owner.Program, e.Owner.Label} {
			if !seen[name] && size < maxEveryone {
				seen[name] = true
				names = append(names, newText(name).Shown)
				size += len(names[len(names)-1])
			}
		}
	}
	return names
}

// ofKind reports whether objects of the kind are wanted.
func ofKind(kind, wanted recipes.Kind) bool {
	return kind == wanted || wanted == recipes.KindLock && isLock(kind)
}

func isLock(kind recipes.Kind) bool { return kind.Family() == recipes.KindLock }
