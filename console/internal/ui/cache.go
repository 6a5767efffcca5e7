package ui

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"sync"
	"sync/atomic"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/live"
)

// A Part is a section of a page that is replaced as a whole. It is immutable, and rendered on first use.
type Part struct {
	ID       string
	revision uint64
	html     func() []byte
	json     func() json.RawMessage
}

func newPart(id string, revision uint64, content templ.Component) *Part {
	return newLazyPart(id, revision, func() []byte { return render(content) })
}

func newLazyPart(id string, revision uint64, html func() []byte) *Part {
	p := &Part{ID: id, revision: revision, html: sync.OnceValue(html)}
	p.json = sync.OnceValue(func() json.RawMessage { return encode(partMessage{id, string(p.html())}) })
	return p
}

// HTML returns the part's markup, which the caller must not modify.
func (p *Part) HTML() []byte { return p.html() }

// JSON returns the part as an element of a stream message, which the caller must not modify.
func (p *Part) JSON() json.RawMessage { return p.json() }

type partMessage struct {
	ID   string `json:"id"`
	HTML string `json:"html"`
}

type rowMessage struct {
	Key  string `json:"key"`
	HTML string `json:"html,omitempty"`
}

// A snapshotCache holds what has been rendered from a snapshot. It is stored in live.Snapshot.Cache.
type snapshotCache struct {
	row          atomic.Pointer[cachedRow] // reset by rowCache
	job          atomic.Pointer[jobStatus] // see statusOf
	detail, full *Part                     // the object's page with and without truncation; Pages.mu guards them
}

type cachedRow struct {
	once sync.Once
	json json.RawMessage
}

func cacheOf(s *live.Snapshot) *snapshotCache {
	if s.Cache.Load() == nil {
		s.Cache.CompareAndSwap(nil, new(snapshotCache))
	}
	return s.Cache.Load().(*snapshotCache)
}

// A rowCache bounds the memory of rendered rows by evicting the oldest ones.
type rowCache struct {
	ring  [4096]atomic.Pointer[snapshotCache]
	added atomic.Uint64
}

func (c *rowCache) add(cache *snapshotCache) {
	if oldest := c.ring[c.added.Add(1)%uint64(len(c.ring))].Swap(cache); oldest != nil {
		oldest.row.Store(nil)
	}
}

// Row returns an object's row as an element of a stream message. The row of a removed object has no HTML.
func (p *Pages) Row(s *live.Snapshot) json.RawMessage {
	if s.Object.Gone() {
		return encode(rowMessage{Key: s.Key})
	}
	return p.LingeringRow(s)
}

// LingeringRow is like [Pages.Row], but renders a removed object as a row that marks it as removed.
func (p *Pages) LingeringRow(s *live.Snapshot) json.RawMessage {
	cache := cacheOf(s)
	row := cache.row.Load()
	for row == nil {
		cache.row.CompareAndSwap(nil, new(cachedRow))
		row = cache.row.Load()
	}
	row.once.Do(func() {
		p.rows.add(cache)
		row.json = encode(rowMessage{s.Key, string(p.renderRow(s))})
	})
	return row.json
}

func (p *Pages) renderRow(s *live.Snapshot) []byte {
	site, now := p.config.Site, p.Model.Now()
	if s.Object.Gone() {
		return render(objectRow(newGoneRow(site, s)))
	}
	return live.Recover(
		func() []byte { return render(objectRow(newRowModel(site, s, s.Object, now))) },
		func(message string) []byte { return render(objectRow(newMalformedRow(site, s, now, message))) })
}

// rowHTML returns the markup of a row for the initial page. Only the JSON form is cached, to halve the memory.
func (p *Pages) rowHTML(s *live.Snapshot) []byte {
	var m rowMessage
	if err := json.Unmarshal(p.Row(s), &m); err != nil {
		panic(err) // Row encoded it
	}
	return []byte(m.HTML)
}

// raw returns a component for markup that has already been rendered, and therefore escaped.
func raw(html []byte) templ.Component {
	return templ.ComponentFunc(func(_ context.Context, w io.Writer) error {
		_, err := w.Write(html)
		return err
	})
}

// encode is json.Marshal for values that always encode. It does not escape "<" and ">", because messages consist mostly
// of HTML and are never embedded in a page.
func encode(v any) []byte {
	return bytes.TrimSuffix(capture(func(b *bytes.Buffer) error {
		enc := json.NewEncoder(b)
		enc.SetEscapeHTML(false)
		return enc.Encode(v)
	}), []byte("\n"))
}

func render(content templ.Component) []byte {
	return capture(func(b *bytes.Buffer) error { return content.Render(context.Background(), b) })
}

var buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// maxPooled is the largest buffer that is reused, in bytes. Otherwise, one huge page would be retained forever.
const maxPooled = 64 << 10

// capture returns the output of write without spare capacity, because the result is usually cached.
func capture(write func(*bytes.Buffer) error) []byte {
	b := buffers.Get().(*bytes.Buffer)
	b.Reset()
	if err := write(b); err != nil {
		panic(err) // writes to a buffer never fail
	}
	if b.Cap() <= maxPooled {
		defer buffers.Put(b)
	}
	return bytes.Clone(b.Bytes())
}
