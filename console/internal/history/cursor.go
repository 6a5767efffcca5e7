package history

import (
	"context"
	"encoding/base64"
	"errors"
	"iter"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/record"
)

// A Cursor is a position in a list that is sorted by time, newest first. The zero value is the start of the list.
type Cursor struct {
	At   time.Time // the time of the last element that was read
	Read int       // the number of elements with that time that were read
}

// String encodes the cursor for use in a URL.
func (c Cursor) String() string {
	return base64.RawURLEncoding.EncodeToString([]byte(c.At.UTC().Format(time.RFC3339Nano) + " " + strconv.Itoa(c.Read)))
}

// ParseCursor decodes the result of [Cursor.String]. The empty string is the zero cursor.
func ParseCursor(text string) (c Cursor, err error) {
	if text == "" {
		return c, nil
	}
	data, err := base64.RawURLEncoding.DecodeString(text)
	at, read, _ := strings.Cut(string(data), " ")
	if err == nil {
		c.At, err = time.Parse(time.RFC3339Nano, at)
	}
	if err == nil {
		c.Read, err = strconv.Atoi(read)
	}
	if err == nil && c.Read < 1 {
		err = errors.New("the cursor's offset is not positive")
	}
	return c, err
}

// ReadHolds reads up to limit holds after the cursor and converts them. It also returns the cursor of the next page, or
// "" if this is the last page.
func ReadHolds[J any](ctx context.Context, s record.Source, q record.Query, from Cursor, limit int, convert func(record.Hold) J) ([]J, string, error) {
	read := func(q record.Query) iter.Seq2[record.Hold, error] { return s.Holds(ctx, q) }
	return readPage(q, from, limit, read, func(h record.Hold) time.Time { return statejson.Earliest(h.HoldRecord) }, convert)
}

// An ActSource is the part of a [record.Source] that reads audit entries.
type ActSource interface {
	Acts(ctx context.Context, q record.Query) iter.Seq2[record.Act, error]
}

// ReadActs is like [ReadHolds] for audit entries.
func ReadActs[J any](ctx context.Context, s ActSource, q record.Query, from Cursor, limit int, convert func(record.Act) J) ([]J, string, error) {
	read := func(q record.Query) iter.Seq2[record.Act, error] { return s.Acts(ctx, q) }
	return readPage(q, from, limit, read, func(a record.Act) time.Time { return a.At }, convert)
}

func readPage[T, J any](
	q record.Query, from Cursor, limit int, read func(record.Query) iter.Seq2[T, error], timeOf func(T) time.Time, convert func(T) J,
) ([]J, string, error) {
	page, reached := make([]J, 0), from
	skip := from.Read
	q.Limit = limit + 1 + skip
	if skip > 0 {
		q.Until = from.At
	}
	for element, err := range read(q) {
		if err != nil {
			return nil, "", err
		}
		at := timeOf(element)
		if skip > 0 && at.Equal(from.At) { // it was on the previous page
			skip--
			continue
		}
		if len(page) == limit {
			return page, reached.String(), nil
		}
		if !at.Equal(reached.At) {
			reached = Cursor{At: at}
		}
		reached.Read++
		page = append(page, convert(element))
	}
	return page, "", nil
}
