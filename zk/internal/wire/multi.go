package wire

import (
	"fmt"

	gozk "github.com/go-zookeeper/zk"
)

const (
	opMulti   = int32(14)
	opCreate2 = int32(15) // the type of the result of creating a container
	opError   = int32(-1) // the type of every result of a failed transaction, and of the final header

	opHeaderLen = 9
)

// Multi returns a transaction of *gozk.CreateRequest, *gozk.DeleteRequest, *gozk.SetDataRequest and *gozk.CheckVersionRequest
// operations. Its result is [Request.Applied] or [Request.Outcome].
func Multi(ops []any) *Request {
	var body []byte
	header := func(op int32, done byte) { body = appendInt32(append(appendInt32(body, op), done), -1) }
	for _, op := range ops {
		r := operation(op)
		header(r.op, 0)
		body = append(body, r.body...)
	}
	header(opError, 1)
	return &Request{op: opMulti, body: body}
}

// Size returns the number of bytes that ops add to a transaction.
func Size(ops []any) (n int) {
	for _, op := range ops {
		n += opHeaderLen + len(operation(op).body)
	}
	return n
}

func operation(op any) *Request {
	switch op := op.(type) {
	case *gozk.CreateRequest:
		return Create(op.Path, op.Data, op.Flags, op.Acl)
	case *gozk.DeleteRequest:
		return Delete(op.Path, op.Version)
	case *gozk.SetDataRequest:
		return Set(op.Path, op.Data, op.Version)
	case *gozk.CheckVersionRequest:
		return &Request{op: opCheck, body: appendInt32(appendString(nil, op.Path), op.Version)}
	default:
		panic(fmt.Sprintf("wire: unsupported operation %T", op))
	}
}

// An Outcome is the result of a transaction.
type Outcome struct {
	Paths  []string // for each operation of an applied transaction, the node that it created, or ""
	Failed int      // the index of the operation that failed, or -1
}

// Outcome decodes the reply to a transaction. If an operation failed, it returns the error of that operation.
func (r *Request) Outcome() (Outcome, error) {
	o := Outcome{Failed: -1}
	code, err := decode(r, func(d *decoder) Code {
		for i := 0; !d.short; i++ {
			op, done := d.int32(), d.take(opHeaderLen - 4)[0] != 0
			if done {
				break
			}
			path, code := d.result(op)
			if code != 0 {
				o = Outcome{Failed: i}
				return code
			}
			o.Paths = append(o.Paths, path)
		}
		return 0
	})
	if err == nil {
		err = code.libraryError()
	}
	return o, err
}

// result reads the result of one operation of a transaction.
func (d *decoder) result(op int32) (created string, failure Code) {
	switch op {
	case opError:
		failure = Code(d.int32())
	case opCreate:
		created = d.string()
	case opCreate2:
		created, _ = d.string(), d.stat()
	case opSetData:
		d.stat()
	}
	return created, failure
}

// Applied is like [Request.Outcome], but returns only the error.
func (r *Request) Applied() (struct{}, error) {
	_, err := r.Outcome()
	return struct{}{}, err
}
