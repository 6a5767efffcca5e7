package operate

// Passing is the former name of [Retryable].
//
// Deprecated: Use [Retryable] instead.
func Passing(err error) bool { return Retryable(err) }
