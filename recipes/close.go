package recipes

import "sync"

// A closer closes something once, and gives every caller the result. Concurrent callers wait on a channel, because
// waiting in a sync.Once would stop the clock of testing/synctest, and with it the first caller. The zero value is ready
// to use.
type closer struct {
	once sync.Once
	done chan struct{} // closed once err is set
	err  error
}

func (c *closer) do(closeFunc func() error) error {
	first := false
	c.once.Do(func() { first, c.done = true, make(chan struct{}) })
	if first {
		defer close(c.done)
		c.err = closeFunc()
	} else {
		<-c.done
	}
	return c.err
}
