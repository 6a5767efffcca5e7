package recipes

// A registerRef is a Register without its methods. Use it for the fields of any type that an exported type refers to.
//
// The compiler generates the methods of a generic type again in every package that can reach an instance of it, even
// through an unexported field or method signature. For a Register, that is about 80 functions per instance. For the same
// reason, helpers that return a Register or a Snapshot are functions instead of methods. TestImportersCompileLittle, in the
// root package, enforces this.
type registerRef[T any] Register[T]

// newRegisterRef returns a reference to a register, or an *InvalidError if the name is invalid.
func newRegisterRef[T any](c *Client, space, name string) (*registerRef[T], error) {
	r, err := newRegister[T](c, space, name)
	return (*registerRef[T])(r), err
}

// asRegister returns the register that ref refers to.
func asRegister[T any](ref *registerRef[T]) *Register[T] { return (*Register[T])(ref) }
