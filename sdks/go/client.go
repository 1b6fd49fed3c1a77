package kimberlite

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// Client is a connection to a database, on a server or embedded in this process. It is safe for
// concurrent use, and one is enough for a program.
//
// Every call ends with its context: the context's deadline applies to the call, and cancelling it
// stops the work. Without a deadline, the client's applies, [Config.Timeout].
type Client struct {
	handle uintptr
	queue  *native.Queue
	closed atomic.Bool
	// parent is the connected client, if this one is from ActingFor.
	parent *Client
	// appending is read-locked by every append and commit, so that closing waits until each has its
	// outcome or its key.
	appending sync.RWMutex
	// These are set only in the connected client.
	tracer  atomic.Pointer[Tracer]
	tenant  uint64
	address string
}

// Connect connects to the first address that responds, within [Config.ConnectTimeout].
func Connect(config Config) (*Client, error) {
	return ConnectContext(context.Background(), config)
}

// ConnectContext is like [Connect], with a context that can end it sooner.
func ConnectContext(ctx context.Context, config Config) (*Client, error) {
	if err := native.Load(); err != nil {
		return nil, loadError(err)
	}
	options, err := newOptions(&config)
	if err != nil {
		return nil, err
	}
	defer options.free()
	for _, address := range config.Addresses {
		if err := native.SupplyEngine(address, loadEngine); err != nil {
			return nil, loadError(err)
		}
	}
	queue, code, detail := native.NewQueue()
	if code != 0 {
		return nil, taken(code, detail)
	}
	c := &Client{queue: queue, tenant: max(config.TenantID, 1)}
	if len(config.Addresses) == 1 {
		c.address = config.Addresses[0]
	}
	call, err := c.begin(ctx)
	if err != nil {
		queue.Close()
		return nil, err
	}
	call.Stepwise = true
	code = native.SubmitConnect(options.handle, call.Queue(),
		call.Tag, &call.Operation, &call.Detail)
	if err := c.finish(ctx, call, code); err != nil {
		call.Release()
		queue.Close()
		return nil, err
	}
	c.handle = call.Adopt()
	call.Release()
	runtime.SetFinalizer(c, (*Client).forgotten)
	return c, nil
}

// loadEngine loads the engine library from a file.
func loadEngine(path string) error {
	var detail uintptr
	code := native.EngineLoad(unsafe.StringData(path), uintptr(len(path)), &detail)
	return taken(code, detail)
}

// forgotten closes a client that was collected without being closed.
func (c *Client) forgotten() { go c.Close() }

// check refuses a client that was never connected, and a context that is nil or has ended.
func (c *Client) check(ctx context.Context) error {
	if c == nil || c.queue == nil {
		return failed(ErrClosed, "the client was not created by Connect")
	}
	if ctx == nil {
		return failed(ErrNullPointer, "ctx is nil; use context.Background()")
	}
	if ctx.Err() != nil {
		return contextError(ctx, "the context had ended before the call; nothing was sent")
	}
	return nil
}

// begin starts a call.
func (c *Client) begin(ctx context.Context) (*native.Call, error) {
	if err := c.check(ctx); err != nil {
		return nil, err
	}
	call := c.queue.BeginRequest(ctx)
	if call == nil {
		return nil, failed(ErrClosed, "the client is closed")
	}
	return call, nil
}

// finish waits for a call and returns its error. code is the result of its submission.
func (c *Client) finish(ctx context.Context, call *native.Call, code uint32) error {
	call.Wait(ctx, code)
	// The client must not be collected while a call waits.
	runtime.KeepAlive(c)
	if call.Completion.Error == 0 {
		endSpan(call, nil)
		return nil
	}
	err := nativeError(call.Completion.Error, call.Completion.Detail)
	if ctx.Err() != nil && (err.Code == ErrCancelled || err.Code == ErrTimeout) {
		err.cause = context.Cause(ctx)
		// The call was cancelled in the library because the context's deadline passed.
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			err.Code = ErrTimeout
		}
	}
	endSpan(call, err)
	return err
}

// Close ends every pending call with [ErrClosed], and returns when connections and databases are
// closed, after 5 seconds at the latest. Closing it again does nothing. A client from
// [Client.ActingFor] only refuses further calls.
func (c *Client) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), native.CloseTimeoutMS*time.Millisecond)
	defer cancel()
	return c.CloseContext(ctx)
}

// CloseContext is like [Client.Close], but waits as long as the context allows. It returns
// [ErrTimeout] if the database needs longer, which then finishes in the background.
func (c *Client) CloseContext(ctx context.Context) error {
	if ctx == nil {
		return failed(ErrNullPointer, "ctx is nil; use context.Background()")
	}
	if c == nil || c.queue == nil || c.closed.Swap(true) {
		return nil
	}
	runtime.SetFinalizer(c, nil)
	if c.parent != nil {
		c.release()
		return nil
	}
	defer c.queue.Close()
	// If the context has ended, the client is still closed, but without waiting.
	call := c.queue.Begin(ctx)
	if call == nil {
		return nil
	}
	defer call.Release()
	timeout := call.Options.TimeoutMS
	if timeout == 0 {
		timeout = native.MaxTimeoutMS
	}
	code := native.SubmitClose(c.handle, call.Queue(), timeout,
		call.Tag, &call.Operation, &call.Detail)
	err := c.finish(ctx, call, code)
	if code == 0 {
		// The library has ended every append, but closing the queue discards completions that were
		// not received, with the outcome or the key that settles it.
		c.appending.Lock()
		defer c.appending.Unlock()
	}
	return err
}

// LibraryVersion returns the version of the native library.
func LibraryVersion() (string, error) {
	if err := native.Load(); err != nil {
		return "", loadError(err)
	}
	return native.CString(native.Version()), nil
}
