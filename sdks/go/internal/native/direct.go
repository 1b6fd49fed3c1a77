package native

import (
	"context"
	"runtime"
	"sync/atomic"
)

// requests counts the pending calls of all clients, except those that wait for new events.
var requests atomic.Int64

// BeginRequest is [Queue.Begin] for a call that expects a prompt response.
//
// If no other request is pending, the call is direct: it waits inside the library, which saves the
// thread switches through the poller. So at most one thread of the process is blocked in this way.
func (q *Queue) BeginRequest(ctx context.Context) *Call {
	// Go needs a moment to take a processor back from a blocked thread, so it must have another.
	call := q.next(ctx, requests.Add(1) == 1 && runtime.GOMAXPROCS(0) > 1)
	if call == nil {
		requests.Add(-1)
		return nil
	}
	call.counted = true
	return call
}

// waitDirectly receives the call's completion from the direct queue, which has no other call.
func (c *Call) waitDirectly(ctx context.Context) {
	if ctx.Done() != nil {
		// These are copies, because the function may still run when the call is reused.
		operation, stepwise := c.Operation, c.Stepwise
		stop := context.AfterFunc(ctx, func() { cancel(ctx, operation, stepwise) })
		defer stop()
	}
	for c.count = 0; c.count == 0; {
		if code := QueuePoll(c.queue.direct, &c.Completion, 1, Forever, &c.count, nil); code != 0 {
			c.Completion = Completion{Error: code}
			return
		}
	}
}
