package dispatch

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"time"
)

// A Header is all that a server knows about an item. This file is the reference for the SQL and Lua versions.
//
// Every release writes an item as compact JSON that starts with {"write":" and ends with the field "value". JSON escapes the
// quotes in strings, so a server finds the other fields by searching the text before the first ,"value": for their names.
// It needs no JSON parser, and never fails on malformed data. Any other layout has the defaults of all fields, and so does
// a field that no release would have written. The worker that receives such an item rewrites it.
type Header struct {
	Priority int64
	Position uint64    // the field "first", or else the register's version
	Due      time.Time // zero unless the field is in UTC
	Dead     bool      // the field "dead" is a string that is not empty
	Fresh    bool      // the item has the usual layout, and neither "first" nor "attempts"
}

const valueField = `,"value":`

// ReadHeader returns the header of a stored item.
func ReadHeader(item []byte, version uint64) Header {
	h := Header{Position: version}
	text, ok := headerText(item)
	if !ok {
		return h
	}
	field := func(start string) string {
		_, rest, _ := bytes.Cut(text, []byte(start))
		value, _, _ := bytes.Cut(rest, []byte(","))
		return string(value)
	}
	if priority, err := strconv.ParseInt(field(`,"priority":`), 10, 64); err == nil {
		h.Priority = priority
	}
	first := field(`,"first":`)
	if position, err := strconv.ParseUint(first, 10, 51); err == nil {
		h.Position = cmp.Or(position, version)
	}
	if due, err := time.Parse(`"2006-01-02T15:04:05.999999999Z"`, field(`,"due":`)); err == nil {
		h.Due = due
	}
	_, reason, _ := bytes.Cut(text, []byte(`,"dead":"`))
	h.Dead = len(reason) > 0 && reason[0] != '"'
	h.Fresh = first == "" && field(`,"attempts":`) == ""
	return h
}

// Compare orders items for delivery.
func (h Header) Compare(other Header) int {
	return cmp.Or(cmp.Compare(other.Priority, h.Priority), cmp.Compare(h.Position, other.Position))
}

// FirstAttempt returns a fresh item with its first attempt counted. version is the register's version before that write.
func FirstAttempt(item []byte, version uint64) []byte {
	i := bytes.Index(item, []byte(valueField))
	return slices.Concat(item[:i], []byte(`,"first":`+strconv.FormatUint(version, 10)+`,"attempts":1`), item[i:])
}

// WithoutValue returns an item with null as its value. An item that lacks the usual layout is returned unchanged.
func WithoutValue(item []byte) []byte {
	if text, ok := headerText(item); ok {
		return slices.Concat(text, []byte(valueField+"null}"))
	}
	return item
}

// headerText returns the text before an item's value, and reports whether the item has the usual layout.
func headerText(item []byte) ([]byte, bool) {
	text, _, found := bytes.Cut(item, []byte(valueField))
	return text, found && bytes.HasPrefix(text, []byte(`{"write":"`))
}
