package queues

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"strconv"

	"github.com/lockctl/lockctl/cmd/internal/cmdline"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
)

// maxLineSize limits the bytes in a line. An item's own limit is lower.
const maxLineSize = 1 << 20

// A line is a line of the input of --lines that is not blank.
type line struct {
	number  int
	item    recipes.PutItem[json.RawMessage]
	problem error // why the line is not an item, or nil
}

// readLines yields the lines from --from-line onward. An error ends the sequence.
func (o *putOptions) readLines(input io.Reader) iter.Seq2[line, error] {
	return func(yield func(line, error) bool) {
		r := bufio.NewReaderSize(input, maxLineSize)
		for number := 1; ; number++ {
			l := line{number: number}
			data, err := r.ReadSlice('\n')
			if errors.Is(err, bufio.ErrBufferFull) { // the rest may be endless, as with a device
				l.problem = fmt.Errorf("the line is longer than %d bytes", maxLineSize)
				yield(l, nil)
				return
			}
			if err != nil && !errors.Is(err, io.EOF) {
				yield(l, err)
				return
			}
			data = bytes.TrimPrefix(bytes.TrimRight(data, "\r\n"), []byte(operate.ByteOrderMark)) // concatenated files have several
			if number >= o.fromLine && len(bytes.TrimSpace(data)) > 0 {
				l.item, l.problem = o.parseLine(bytes.Clone(data), number)
				if !yield(l, nil) {
					return
				}
			}
			if err != nil {
				return
			}
		}
	}
}

func (o *putOptions) parseLine(data []byte, number int) (item recipes.PutItem[json.RawMessage], err error) {
	item.Value, err = cmdline.ParseValue(data, o.text)
	if err != nil {
		return item, err
	}
	switch {
	case bytes.IndexByte(data, 0) >= 0:
		return item, errors.New("the line contains a NUL byte; if the input is UTF-16, convert it with: iconv -f UTF-16 -t UTF-8")
	case bytes.IndexByte(data, '\r') >= 0:
		return item, errors.New(`the line contains a carriage return; convert the line endings with: tr '\r' '\n'`)
	case !o.text && bytes.TrimSpace(item.Value)[0] == '"': // ParseValue also turns malformed JSON into a string
		if err := json.Unmarshal(data, new(json.RawMessage)); err != nil {
			return item, fmt.Errorf("invalid JSON: %w", err)
		}
		item.Value, _ = operate.ParseDocument(data) // cannot fail for valid JSON
	}
	id := ""
	if o.idField == "" {
		id = strconv.Itoa(number)
	} else if id, err = readID(item.Value, o.idField); err != nil {
		return item, err
	}
	item.Options = o.item
	item.Options.ID = o.idPrefix + id
	return item, nil
}

// readID returns the string or the integer in a field of a JSON object.
func readID(value json.RawMessage, field string) (id string, err error) {
	var fields map[string]json.RawMessage
	if json.Unmarshal(value, &fields) != nil {
		return "", errors.New("--id-field requires a JSON object")
	}
	switch raw := fields[field]; {
	case raw == nil:
		return "", fmt.Errorf("the ID field %q is missing", field)
	case len(bytes.Trim(raw, "-0123456789")) == 0:
		return string(raw), nil
	case json.Unmarshal(raw, &id) != nil || id == "":
		return "", fmt.Errorf("the ID field %q must be an integer or a nonempty string, not %.40s", field, raw)
	}
	return id, nil
}
