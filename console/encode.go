package console

import (
	"bytes"
	"context"
	"encoding/json"
	"sync"

	"github.com/a-h/templ"
)

// encode is json.Marshal for our own messages, which always encode. It leaves "<"
// and ">" as they are: messages carry much HTML, and are never part of a page.
func encode(v any) []byte {
	return bytes.TrimSuffix(written(func(b *bytes.Buffer) error {
		enc := json.NewEncoder(b)
		enc.SetEscapeHTML(false)
		return enc.Encode(v)
	}), []byte("\n"))
}

func render(content templ.Component) []byte {
	return written(func(b *bytes.Buffer) error { return content.Render(context.Background(), b) })
}

var scratch = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// maxScratch is the largest buffer that is used again, in bytes: rows would keep that of one huge page for ever.
const maxScratch = 64 << 10

// written returns what write writes, without room to grow, as many such are kept.
func written(write func(*bytes.Buffer) error) []byte {
	b := scratch.Get().(*bytes.Buffer)
	b.Reset()
	if err := write(b); err != nil {
		panic(err) // a buffer takes everything
	}
	if b.Cap() <= maxScratch {
		defer scratch.Put(b)
	}
	return bytes.Clone(b.Bytes())
}
