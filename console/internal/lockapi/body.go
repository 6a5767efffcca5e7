package lockapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/recipes"
)

// maxBody is the maximum size of a request's body, in bytes.
const maxBody = 16 << 10

// A body holds the values of a request's fields by name. They are strings, numbers of type json.Number, or whatever else
// the caller sent. A field that is null is omitted.
type body map[string]any

// readBody reads a JSON object with the given fields. It refuses whatever would otherwise be ignored: a misspelled "wait"
// or "id" would change what the request does. The content type is irrelevant, because curl's default is wrong.
func readBody(r *http.Request, fields []string) (body, error) {
	if r.URL.RawQuery != "" {
		if i := slices.IndexFunc(fields, r.URL.Query().Has); i >= 0 {
			return nil, invalidField(fields[i], "belongs in the JSON body, not in the URL")
		}
	}
	data, err := io.ReadAll(io.LimitReader(r.Body, maxBody+1))
	switch {
	case err != nil:
		return nil, invalid("The body is incomplete: %v.", err)
	case len(data) > maxBody:
		return nil, &Problem{Status: http.StatusRequestEntityTooLarge, Code: Invalid, Detail: fmt.Sprintf("The body exceeds %d bytes.", maxBody)}
	case !utf8.Valid(data):
		return nil, invalid("The body is not valid UTF-8.")
	}
	return decodeBody(bytes.TrimPrefix(data, []byte("\uFEFF")), fields)
}

func decodeBody(data []byte, fields []string) (body, error) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	if start, _ := d.Token(); start != json.Delim('{') {
		return nil, invalid("The body must be a JSON object. Its fields are %s.", human.JoinWords(fields, "and"))
	}
	b := body{}
	for d.More() {
		token, err := d.Token()
		var value any
		if err == nil {
			err = d.Decode(&value)
		}
		if err != nil {
			return nil, invalid("The body is not valid JSON: %v.", err)
		}
		name, _ := token.(string)
		if !slices.Contains(fields, name) {
			return nil, invalidField(human.Clip(name, human.Short), "is unknown. The fields are %s", human.JoinWords(fields, "and"))
		}
		if _, twice := b[name]; twice {
			return nil, invalidField(name, "appears twice")
		}
		b[name] = value
	}
	if _, err := d.Token(); err != nil {
		return nil, invalid("The body is not valid JSON: it lacks the closing brace.")
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, invalid("The body must be a single JSON object.")
	}
	return b, nil
}

// text returns a string field, or "" if it is absent.
func (b body) text(field string) (string, error) {
	text, ok := b[field].(string)
	if !ok && b[field] != nil {
		return "", invalidField(field, "must be a string")
	}
	return text, nil
}

// identifier is like text, but also accepts a whole number, such as a user's ID. It refuses an empty string, which suggests
// an unset variable.
func (b body) identifier(field string) (string, error) {
	if n, ok := b[field].(json.Number); ok && strings.Trim(n.String(), "-0123456789") == "" {
		return n.String(), nil
	}
	text, err := b.text(field)
	if err == nil && b[field] != nil && strings.TrimSpace(text) == "" {
		return "", invalidField(field, "is empty")
	}
	return text, err
}

// required is like identifier, for a field that must be present.
func (b body) required(field string) (string, error) {
	if b[field] == nil {
		return "", invalidField(field, "is required")
	}
	return b.identifier(field)
}

// duration returns a duration from least to most, which bounds describes. An absent field is 0. A number needs a unit,
// because callers would disagree on whether it counts seconds or milliseconds.
func (b body) duration(field string, least, most time.Duration, bounds string) (time.Duration, error) {
	if b[field] == nil && least > 0 {
		return 0, invalidField(field, `is required, as in "30s"`)
	}
	if b[field] == nil || b[field] == json.Number("0") && least == 0 {
		return 0, nil
	}
	text, ok := b[field].(string)
	if !ok {
		return 0, invalidField(field, `must be a string with a unit, such as "30s" or "5m"`)
	}
	d, err := parse.Duration(text)
	switch {
	case err != nil:
		return 0, invalidField(field, "is %q: %v", human.Clip(text, human.Short), err)
	case d < least || d > most:
		return 0, invalidField(field, "must be %s", bounds)
	}
	return d, nil
}

func (b body) ttl() (time.Duration, error) {
	return b.duration("ttl", recipes.MinDetachedDuration, recipes.MaxDetachedDuration, "from 1 second to 30 days")
}

// count returns a positive whole number. An absent field is 1.
func (b body) count(field string) (int64, error) {
	if b[field] == nil {
		return 1, nil
	}
	if n, err := parse.Int64(fmt.Sprint(b[field])); err == nil && n > 0 {
		return n, nil
	}
	return 0, invalidField(field, "must be a whole number of at least 1")
}
