package notifier

// maxUnusedMessages is how many messages a topic without subscribers may receive before it is dropped, ahead of the
// periodic check. Each message costs the server a write.
const maxUnusedMessages = 8

// A topic is the state of one subscription on the server. It outlives its subscribers, because another one often follows.
type topic struct {
	subscribers    map[*subscriber]struct{}
	subscribed     bool          // the last command was Subscribe
	pending        int           // the number of unconfirmed commands
	confirmed      chan struct{} // closed when the last command was Subscribe, and all commands are confirmed
	unusedMessages int           // received since the last subscriber left
}

// A subscriber is one call of Signals or Listen.
type subscriber struct {
	deliver func(message string) // called with Notifier.mu held
	done    chan struct{}        // closed after the last message
}

// addLocked adds a subscriber, and returns a channel that is closed once its subscription is confirmed.
func (c *connection) addLocked(name string, s *subscriber) <-chan struct{} {
	t := c.topics[name]
	if t == nil {
		t = &topic{subscribers: map[*subscriber]struct{}{}, confirmed: make(chan struct{})}
		c.topics[name] = t
	}
	t.subscribers[s] = struct{}{}
	t.unusedMessages = 0
	c.subscribers++
	c.idle.Stop()
	if !t.subscribed {
		c.markOutdatedLocked(name, t)
	}
	return t.confirmed
}

// remove removes a subscriber. After the last one, it starts the idle timer.
func (c *connection) remove(name string, s *subscriber) {
	c.notifier.mu.Lock()
	defer c.notifier.mu.Unlock()
	t := c.topics[name]
	if t == nil { // the connection has ended
		return
	}
	delete(t.subscribers, s)
	close(s.done)
	c.forgetIfUnusedLocked(name, t)
	c.subscribers--
	if c.subscribers == 0 {
		c.idle.Reset(idleTimeout)
	}
}

// Deliver implements Sink.
func (c *connection) Deliver(name, message string) {
	c.trust()
	c.notifier.mu.Lock()
	defer c.notifier.mu.Unlock()
	t := c.topics[name]
	if t == nil {
		return
	}
	for s := range t.subscribers {
		s.deliver(message)
	}
	if len(t.subscribers) > 0 {
		return
	}
	t.unusedMessages++
	if t.unusedMessages == maxUnusedMessages {
		c.markOutdatedLocked(name, t)
	}
}

// Confirm implements Sink. It counts the confirmations, because that of an earlier Subscribe proves nothing if an
// Unsubscribe is still on its way.
func (c *connection) Confirm(name string) {
	c.notifier.mu.Lock()
	defer c.notifier.mu.Unlock()
	t := c.topics[name]
	switch {
	case t == nil:
		return
	case t.pending == 0: // the client library has reconnected by itself, so messages may have been missed
		c.endLocked(ErrInterrupted)
		return
	}
	t.pending--
	if t.pending == 0 && t.subscribed {
		close(t.confirmed)
	}
	c.forgetIfUnusedLocked(name, t)
}

// dropUnusedTopics schedules an Unsubscribe for the topics that have no subscribers.
func (c *connection) dropUnusedTopics() {
	c.notifier.mu.Lock()
	defer c.notifier.mu.Unlock()
	for name, t := range c.topics {
		if len(t.subscribers) == 0 {
			c.markOutdatedLocked(name, t)
		}
	}
}

func (c *connection) markOutdatedLocked(name string, t *topic) {
	c.outdated[name] = t
	wake(c.changed)
}

// takeCommands returns the outdated topics that need a command, which the caller must send.
func (c *connection) takeCommands() (subscribe, unsubscribe []string) {
	c.notifier.mu.Lock()
	defer c.notifier.mu.Unlock()
	for name, t := range c.outdated {
		wanted := len(t.subscribers) > 0
		if wanted == t.subscribed {
			continue
		}
		t.subscribed = wanted
		t.pending++
		if wanted {
			subscribe = append(subscribe, name)
		} else {
			unsubscribe = append(unsubscribe, name)
			t.confirmed = make(chan struct{})
		}
	}
	clear(c.outdated)
	return subscribe, unsubscribe
}

// forgetIfUnusedLocked deletes a topic that neither a subscriber nor the server refers to.
func (c *connection) forgetIfUnusedLocked(name string, t *topic) {
	if len(t.subscribers) == 0 && !t.subscribed && t.pending == 0 {
		delete(c.topics, name)
		delete(c.outdated, name)
	}
}
