package kimberlite

import (
	"time"
	"unsafe"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// clientName identifies clients in the server's log that do not have their own name.
const clientName = "kimberlite-go"

// options is the library's options builder while a client connects; it keeps the first error.
type options struct {
	handle uintptr
	detail uintptr
	err    error
}

func newOptions(config *Config) (*options, error) {
	o := &options{}
	if o.check(native.OptionsNew(&o.handle, &o.detail)); o.err != nil {
		return nil, o.err
	}
	for _, address := range config.Addresses {
		o.check(native.OptionsAddAddress(o.handle,
			unsafe.StringData(address), uintptr(len(address)), &o.detail))
	}
	if config.TenantID != 0 {
		o.check(native.OptionsSetTenant(o.handle, config.TenantID, &o.detail))
	}
	token := config.AuthToken
	o.check(native.OptionsSetAuthToken(o.handle,
		unsafe.StringData(token), uintptr(len(token)), &o.detail))
	o.text("client_name", clientName)
	config.apply(o)
	if o.err != nil {
		o.free()
		return nil, o.err
	}
	return o, nil
}

func (o *options) free() { native.OptionsFree(o.handle) }

func (o *options) check(code uint32) {
	if err := taken(code, o.detail); o.err == nil {
		o.err = err
	}
	o.detail = 0
}

func (o *options) text(name, value string) {
	if value != "" {
		o.check(native.OptionsSetString(o.handle, unsafe.StringData(name), uintptr(len(name)),
			unsafe.StringData(value), uintptr(len(value)), &o.detail))
	}
}

func (o *options) flag(name string, value bool) {
	if value {
		o.text(name, "true")
	}
}

// count sets a number; the library has no negative numbers, so they become 0, which it refuses.
func (o *options) count(name string, value int) {
	if value != 0 {
		o.number(name, uint64(max(value, 0)))
	}
}

// duration sets a time; less than a millisecond becomes 0, which the library refuses.
func (o *options) duration(name string, value time.Duration) {
	if value != 0 {
		o.number(name, uint64(max(value.Milliseconds(), 0)))
	}
}

func (o *options) number(name string, value uint64) {
	o.check(native.OptionsSetU64(o.handle,
		unsafe.StringData(name), uintptr(len(name)), value, &o.detail))
}
