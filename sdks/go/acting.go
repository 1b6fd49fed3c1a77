package kimberlite

import (
	"context"
	"runtime"
	"unsafe"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// ActingFor returns this client on behalf of a person, such as the user of a web request. The name
// and the purpose, which may be empty, are recorded with what it writes, and in _audit with what it
// reads. It sends nothing and shares this client's connections, so make one for each request.
//
// It need not be closed; closing it ends nothing else, not even its subscriptions.
func (c *Client) ActingFor(user, purpose string) (*Client, error) {
	if err := c.check(context.Background()); err != nil {
		return nil, err
	}
	acting := &Client{queue: c.queue, parent: c.connected()}
	var detail uintptr
	code := native.ClientActingFor(c.handle, unsafe.StringData(user), uintptr(len(user)),
		unsafe.StringData(purpose), uintptr(len(purpose)), &acting.handle, &detail)
	runtime.KeepAlive(c)
	if code != 0 {
		return nil, taken(code, detail)
	}
	runtime.SetFinalizer(acting, (*Client).release)
	return acting, nil
}

// connected returns the client that owns the connections and the queue.
func (c *Client) connected() *Client {
	if c.parent != nil {
		return c.parent
	}
	return c
}

// release frees the handle of a client from ActingFor, which neither waits nor fails.
func (c *Client) release() { native.ClientClose(c.handle, native.CloseTimeoutMS, nil) }
