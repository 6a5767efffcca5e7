package strictjson

import (
	"bytes"
	"fmt"
	"reflect"
	"unicode/utf8"
)

// AlteredString describes a string in value that is not valid UTF-8, and that encoding/json has therefore altered in encoded.
// It returns "" if there is none.
func AlteredString(value any, encoded []byte) string {
	// The replacement character proves nothing, because the value may contain one itself.
	if !bytes.Contains(encoded, []byte(`\ufffd`)) && !bytes.ContainsRune(encoded, utf8.RuneError) {
		return ""
	}
	path, found := stringSearch{}.find(reflect.ValueOf(value))
	switch {
	case !found:
		return ""
	case path == "":
		return "is not valid UTF-8; use []byte for binary data"
	}
	return fmt.Sprintf("has a string that is not valid UTF-8 in %s; use []byte for binary data", path)
}

// A stringSearch remembers the references that it has followed. A type with its own MarshalJSON can have cycles.
type stringSearch map[reference]bool

type reference struct {
	kind    reflect.Type
	address uintptr
	length  int
}

// find returns the path to the first invalid string in v, such as ".Lines[2]". The path omits map keys, which may be confidential.
func (s stringSearch) find(v reflect.Value) (path string, found bool) {
	if s.revisits(v) {
		return "", false
	}
	switch v.Kind() {
	case reflect.String:
		return "", !utf8.ValidString(v.String())
	case reflect.Pointer, reflect.Interface:
		return s.find(v.Elem())
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); (f.IsExported() || f.Anonymous) && f.Tag.Get("json") != "-" {
				if path, found := s.find(v.Field(i)); found {
					return "." + f.Name + path, true
				}
			}
		}
	case reflect.Slice, reflect.Array:
		for i := 0; i < v.Len() && v.Type().Elem().Kind() != reflect.Uint8; i++ {
			if path, found := s.find(v.Index(i)); found {
				return fmt.Sprintf("[%d]%s", i, path), true
			}
		}
	case reflect.Map:
		for key, element := range v.Seq2() {
			if _, found := s.find(key); found {
				return "[key]", true
			}
			if path, found := s.find(element); found {
				return "[…]" + path, true
			}
		}
	default:
	}
	return "", false
}

// revisits reports whether v is a reference that the search has followed before.
func (s stringSearch) revisits(v reflect.Value) bool {
	var r reference
	switch v.Kind() {
	case reflect.Slice:
		r = reference{v.Type(), v.Pointer(), v.Len()}
	case reflect.Pointer, reflect.Map:
		r = reference{v.Type(), v.Pointer(), 0}
	default:
		return false
	}
	seen := s[r]
	s[r] = true
	return seen
}
