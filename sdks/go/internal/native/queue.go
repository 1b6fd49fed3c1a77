package native

import (
	"context"
	"errors"
	"sync"
	"time"
	"unsafe"
)

// How many completions are received at once: by the goroutine, and by the caller of a submission.
const (
	together = 64
	few      = 4
)

// Queue receives the completions of one client's calls. A single goroutine receives them and wakes
// the callers, so that a pending call does not need a thread.
type Queue struct {
	handle uintptr
	watch  watch
	// direct is a second queue of the library; see BeginRequest.
	direct uintptr
	// ended is closed when the goroutine has ended.
	ended chan struct{}

	// Only used by the goroutine.
	arrived [together]Completion
	count   uintptr

	mutex sync.Mutex
	// calls are indexed by their tags.
	calls  []*Call
	free   []*Call
	closed bool
}

// Call is one operation of the library, from its submission until its result is received. The
// library writes to it, so it never moves, and it is reused.
type Call struct {
	// Options are the options of the call; its deadline comes from the context.
	Options CallOptions
	// Tag, Operation and Detail are the last arguments of every submitting function.
	Tag       uint64
	Operation uint64
	Detail    uintptr
	// Completion is the result of the call.
	Completion Completion
	// Stepwise is set if the library's deadline only applies to steps of the call, or not at all:
	// then the end of the context cancels it.
	Stepwise bool
	// Span is the state of a traced call, and otherwise nil.
	Span any

	queue  *Queue
	done   chan struct{}
	flying bool
	// direct and counted are set by BeginRequest.
	direct, counted bool
	// early is memory for completions that arrive during the submission.
	early [few]Completion
	count uintptr
}

// NewQueue creates a queue and starts its goroutine. If it fails, the caller owns the detail.
func NewQueue() (queue *Queue, code uint32, detail uintptr) {
	q := &Queue{ended: make(chan struct{})}
	if code := QueueNew(false, &q.direct, &detail); code != 0 {
		return nil, code, detail
	}
	if code, detail := q.open(); code != 0 {
		QueueClose(q.direct, nil)
		return nil, code, detail
	}
	// A call that ends during its submission is completed by its caller, without switching threads.
	QueueSetQuiet(q.handle, true, nil)
	go q.serve()
	return q, 0, 0
}

// Close ends pending calls with CLOSED, and ends the goroutine.
func (q *Queue) Close() {
	QueueClose(q.handle, nil)
	QueueClose(q.direct, nil)
	q.watch.stop()
	<-q.ended
}

// Begin returns a call with the context's deadline; nil if the queue is closed.
func (q *Queue) Begin(ctx context.Context) *Call { return q.next(ctx, false) }

// TimeoutMS is the time until a context's deadline; without one it is 0, which means the client's.
func TimeoutMS(ctx context.Context) uint64 {
	deadline, ok := ctx.Deadline()
	if !ok {
		return 0
	}
	// Rounded up, because 0 would mean the client's deadline.
	left := time.Until(deadline)/time.Millisecond + 1
	return uint64(min(max(left, 1), MaxTimeoutMS))
}

func (q *Queue) next(ctx context.Context, direct bool) *Call {
	options := CallOptions{TimeoutMS: TimeoutMS(ctx)}
	q.mutex.Lock()
	defer q.mutex.Unlock()
	if q.closed {
		return nil
	}
	var call *Call
	if last := len(q.free) - 1; last >= 0 {
		call, q.free = q.free[last], q.free[:last]
	} else {
		call = &Call{queue: q, done: make(chan struct{}, 1), Tag: uint64(len(q.calls))}
		q.calls = append(q.calls, call)
	}
	call.Options, call.Stepwise = options, false
	call.flying, call.direct, call.counted = !direct, direct, false
	return call
}

// Queue is the handle to pass to every submitting function.
func (c *Call) Queue() uintptr {
	if c.direct {
		return c.queue.direct
	}
	return c.queue.handle
}

// Wait returns when the call has ended; code is the result of its submission. If the context ends,
// the call is cancelled in the library. Wait still waits for its completion, which says whether the
// call succeeded anyway.
func (c *Call) Wait(ctx context.Context, code uint32) {
	if code != 0 {
		c.queue.withdraw(c)
		c.Completion = Completion{Error: code, Detail: c.Detail}
		return
	}
	if c.direct {
		c.waitDirectly(ctx)
		return
	}
	c.queue.take(c.early[:], 0, &c.count)
	select {
	case <-c.done:
		return
	case <-ctx.Done():
	}
	cancel(ctx, c.Operation, c.Stepwise)
	<-c.done
}

// cancel stops an operation whose context has ended.
func cancel(ctx context.Context, operation uint64, stepwise bool) {
	// The library enforces a call's deadline itself, with a more detailed error.
	if stepwise || !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		Cancel(operation, nil)
	}
}

// withdraw removes a call that was not submitted.
func (q *Queue) withdraw(call *Call) {
	q.mutex.Lock()
	call.flying = false
	q.mutex.Unlock()
}

// Adopt transfers the result to the caller, who must free or close it.
func (c *Call) Adopt() uintptr {
	result := c.Completion.Result
	c.Completion.Result = 0
	return result
}

// Release frees what the call still owns. The call must not be used afterwards.
func (c *Call) Release() {
	if c.Completion.Result != 0 || c.Completion.Detail != 0 {
		CompletionFree(&c.Completion)
	}
	c.Completion, c.Span = Completion{}, nil
	if c.counted {
		requests.Add(-1)
	}
	q := c.queue
	q.mutex.Lock()
	if !q.closed {
		q.free = append(q.free, c)
	}
	q.mutex.Unlock()
}

// serve delivers completions to their callers until the queue is closed.
func (q *Queue) serve() {
	q.watch.each(q)
	q.abandon()
	close(q.ended)
}

// drain calls take for the goroutine.
func (q *Queue) drain(timeoutMS uint64) bool {
	return q.take(q.arrived[:], timeoutMS, &q.count)
}

// take delivers all completions that are waiting or arrive in time, using room as memory; it
// returns false when the queue is closed. The library writes to count.
func (q *Queue) take(room []Completion, timeoutMS uint64, count *uintptr) bool {
	for {
		if QueuePoll(q.handle, &room[0], uintptr(len(room)), timeoutMS, count, nil) != 0 {
			return false
		}
		q.deliver(room[:*count])
		// If room was not filled, there were no more completions; later ones are signalled again.
		if *count < uintptr(len(room)) {
			return true
		}
	}
}

func (q *Queue) deliver(completions []Completion) {
	var calls [together]*Call
	q.mutex.Lock()
	if q.closed {
		// The queue was closed meanwhile, and the callers have already been notified.
		q.mutex.Unlock()
		for i := range completions {
			CompletionFree(&completions[i])
		}
		return
	}
	for i := range completions {
		calls[i] = q.calls[completions[i].Tag]
		calls[i].flying = false
	}
	q.mutex.Unlock()
	for i := range completions {
		calls[i].Completion = completions[i]
		calls[i].done <- struct{}{}
	}
}

// abandon ends the calls whose completions a closed queue has discarded.
func (q *Queue) abandon() {
	q.mutex.Lock()
	defer q.mutex.Unlock()
	q.closed = true
	for _, call := range q.calls {
		if call.flying {
			call.flying = false
			call.Completion = Completion{Error: ErrClosed}
			call.done <- struct{}{}
		}
	}
	q.calls, q.free = nil, nil
}

// At returns a pointer to a value at an address in the library's memory, which is valid until the
// library frees it.
func At[T any](address uintptr) *T {
	// This converts through the number's own address, because vet rejects converting a number to a
	// pointer.
	return *(**T)(unsafe.Pointer(&address))
}

// Slice returns a view of count values in the library's memory.
func Slice[T any](address uintptr, count uintptr) []T {
	if count == 0 {
		return nil
	}
	return unsafe.Slice(At[T](address), count)
}

// Text copies a text of the library.
func Text(address uintptr, length uintptr) string {
	return string(Slice[byte](address, length))
}

// CString copies a text that ends with a NUL.
func CString(address uintptr) string {
	length := uintptr(0)
	for *At[byte](address + length) != 0 {
		length++
	}
	return Text(address, length)
}

// truth converts a bool to the form that C expects.
func truth(value bool) uintptr {
	if value {
		return 1
	}
	return 0
}
