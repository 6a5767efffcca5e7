package routines

import (
	"encoding/hex"
	"encoding/json"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A target is data that a call reads or may change: the registers in a half-open range of names, or the entries of sessions.
type target struct {
	space    string // empty for all spaces, and for the entries too
	from, to string
	expected uint64 // if not 0, the call changes one register, and only if that has this version
}

var (
	everything = wholeSpace("")
	allEntries = wholeSpace("entries of sessions") // no space has that name
)

func wholeSpace(space string) target { return target{space: space, to: "\xff"} }

func oneRegister(space string, name []byte, expected uint64) target {
	return target{space, string(name), string(name) + "\x00", expected}
}

func (t target) overlaps(other target) bool {
	return (t.space == other.space || t.space == "" || other.space == "") && t.from < other.to && other.from < t.to
}

// footprint returns the targets of a call, and whether it may change them. It returns none for the routines that neither
// leave an outcome to resolve nor resolve one.
func footprint(routine string, args []any) (targets []target, writes bool) {
	switch routine {
	case "get":
		return []target{oneRegister(args[0].(string), args[1].([]byte), 0)}, false
	case "read":
		return []target{allEntries, {space: args[0].(string), from: string(args[1].([]byte)), to: string(args[2].([]byte))}}, false
	case "locate":
		return []target{allEntries}, false
	case "swap":
		return []target{oneRegister(args[0].(string), args[1].([]byte), uint64(args[2].(int64)))}, true
	case "delete":
		return listedRegisters(args[0].(string)), true
	case "enter":
		if space, claims := args[8].(string); claims {
			return []target{allEntries, wholeSpace(space)}, true
		}
		return []target{allEntries}, true
	case "complete":
		return []target{allEntries, wholeSpace(args[0].(string))}, true
	case "take", "ack", "put":
		return []target{allEntries, wholeSpace(driver.SpaceItem)}, true
	case "join", "update", "leave", "combine":
		return []target{allEntries}, true
	}
	return nil, false
}

// listedRegisters decodes the argument of Delete.
func listedRegisters(list string) (targets []target) {
	var keys []listedKey
	_ = json.Unmarshal([]byte(list), &keys) // callWithList encoded the list and the names
	for _, k := range keys {
		name, _ := hex.DecodeString(k.Name)
		targets = append(targets, oneRegister(k.Space, name, k.Revision))
	}
	return targets
}
