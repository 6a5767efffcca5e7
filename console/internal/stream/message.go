package stream

import (
	"bytes"
	"encoding/json"
	"iter"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/console/internal/ui"
)

// MaxRows is the maximum number of rows in one message.
const MaxRows = 500

// An Update is what a client lacks. It is not rendered until it is sent.
type Update struct {
	header
	rows      []*live.Snapshot
	encodeRow func(*live.Snapshot) json.RawMessage
	parts     []*ui.Part
}

// header holds the fields of a message, except for its rows and parts.
type header struct {
	Type     string `json:"type"`
	Epoch    string `json:"epoch,omitempty"`
	Revision uint64 `json:"revision"`
	Now      int64  `json:"now,omitempty"`
	Assets   string `json:"assets,omitempty"`
	More     bool   `json:"more,omitempty"`

	*position
	Keys *[]string `json:"keys,omitempty"` // of a window's rows; omitted if the same rows are in the same order
}

// A position locates a window in its list.
type position struct {
	Number   int  `json:"number"` // of the query that it answers
	First    int  `json:"first"`
	Length   int  `json:"length"`
	Found    int  `json:"found"`
	Total    int  `json:"total"`
	Unsorted bool `json:"waits,omitempty"`
}

// Messages renders the update and yields its messages, each as pieces to be concatenated. Rows and parts are shared by
// all clients and can be large, so they are not copied.
func (u *Update) Messages() iter.Seq[[][]byte] {
	return func(yield func([][]byte) bool) {
		for h, rest := u.header, u.rows; ; {
			rows := rest[:min(MaxRows, len(rest))]
			rest = rest[len(rows):]
			h.More = len(rest) > 0
			head, err := json.Marshal(h)
			if err != nil {
				panic(err) // a header always encodes
			}
			pieces := append(make([][]byte, 0, 2*(len(rows)+len(u.parts))+4), bytes.TrimSuffix(head, []byte("}")))
			pieces = appendArray(pieces, `,"rows":[`, rows, u.encodeRow)
			if !h.More {
				pieces = appendArray(pieces, `,"parts":[`, u.parts, (*ui.Part).JSON)
			}
			if !yield(append(pieces, []byte("}"))) || !h.More {
				return
			}
		}
	}
}

var comma = []byte(",")

// appendArray appends a JSON array field that starts with opening, unless there are no elements.
func appendArray[T any](pieces [][]byte, opening string, elements []T, encode func(T) json.RawMessage) [][]byte {
	if len(elements) == 0 {
		return pieces
	}
	separator := []byte(opening)
	for _, element := range elements {
		pieces, separator = append(pieces, separator, encode(element)), comma
	}
	return append(pieces, []byte("]"))
}
