package routines

import (
	"encoding/hex"
	"encoding/json"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A target is data that a call reads or may change: the registers and entries in a half-open range of names.
type target struct {
	space    string // empty for all spaces
	from, to string
	expected uint64 // if not 0, the call changes one register, and only if that has this version
}

var everything = wholeSpace("")

func wholeSpace(space string) target { return target{space: space, to: "\xff"} }

func oneName(space string, name []byte, expected uint64) target {
	return target{space, string(name), string(name) + "\x00", expected}
}

func (t target) overlaps(other target) bool {
	return (t.space == other.space || t.space == "" || other.space == "") && t.from < other.to && other.from < t.to
}

// footprint returns the targets of a call, and whether it may change them. It returns none for the routines that neither
// leave an outcome to resolve nor resolve one.
func footprint(routine string, args []any) (targets []target, writes bool) {
	named := func(space, name int) target { return oneName(args[space].(string), args[name].([]byte), 0) }
	switch routine {
	case "get":
		return []target{named(0, 1)}, false
	case "read":
		return []target{{space: args[0].(string), from: string(args[1].([]byte)), to: string(args[2].([]byte))}}, false
	case "locate":
		return []target{named(1, 2)}, false
	case "swap":
		return []target{oneName(args[0].(string), args[1].([]byte), uint64(args[2].(int64)))}, true
	case "delete":
		return listedRegisters(args[0].(string)), true
	case "enter":
		if args[8] != nil { // a claim also writes its item
			return []target{named(3, 4), named(8, 4)}, true
		}
		return []target{named(3, 4)}, true
	case "join", "update", "leave":
		return []target{named(1, 2)}, true
	case "complete":
		return []target{named(1, 2), named(0, 2)}, true
	case "take", "ack", "ack_and_take", "put", "swap_items":
		return []target{wholeSpace(driver.SpaceClaim), wholeSpace(driver.SpaceItem)}, true
	case "combine":
		return []target{wholeSpace(driver.SpaceLock)}, true
	}
	return nil, false
}

// listedRegisters decodes the argument of Delete.
func listedRegisters(list string) (targets []target) {
	var keys []listedKey
	_ = json.Unmarshal([]byte(list), &keys) // callWithList encoded the list and the names
	for _, k := range keys {
		name, _ := hex.DecodeString(k.Name)
		targets = append(targets, oneName(k.Space, name, k.Revision))
	}
	return targets
}
