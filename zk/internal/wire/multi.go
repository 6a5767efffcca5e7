package wire

import (
	"fmt"

	gozk "github.com/go-zookeeper/zk"
)

const (
	opMulti = int32(14)
	opError = int32(-1) // the type of every result of a failed transaction, and of the final header
)

// Multi returns a transaction of *gozk.CreateRequest and *gozk.DeleteRequest operations. Its result is [Request.Applied].
func Multi(ops []any) *Request {
	var body []byte
	header := func(op int32, done byte) { body = appendInt32(append(appendInt32(body, op), done), -1) }
	for _, op := range ops {
		var r *Request
		switch op := op.(type) {
		case *gozk.CreateRequest:
			r = Create(op.Path, op.Data, op.Flags, op.Acl)
		case *gozk.DeleteRequest:
			r = Delete(op.Path, op.Version)
		default:
			panic(fmt.Sprintf("wire: unsupported operation %T", op))
		}
		header(r.op, 0)
		body = append(body, r.body...)
	}
	header(opError, 1)
	return &Request{op: opMulti, body: body}
}

// Applied decodes the reply to a transaction, and returns the error of the operation that failed.
func (r *Request) Applied() (struct{}, error) {
	code, err := decode(r, func(d *decoder) Code {
		for d.int32() == opError {
			d.take(5) // the rest of the header
			if code := Code(d.int32()); code != 0 {
				return code
			}
		}
		return 0
	})
	if err == nil {
		err = code.libraryError()
	}
	return struct{}{}, err
}
