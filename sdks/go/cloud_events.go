package kimberlite

import (
	"unsafe"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// FromCloudEvents reads one CloudEvent in JSON, or an array of them, as events to append. The
// members id, type, subject and time become attributes, and data or data_base64 the data. All
// others, such as source, become the metadata. [ErrInvalidArgument] names the event and the member
// that is wrong.
func FromCloudEvents(json []byte) ([]NewEvent, error) {
	page, err := pageFrom(func(page, detail *uintptr) uint32 {
		return native.FromCloudEvents(unsafe.SliceData(json), uintptr(len(json)), page, detail)
	})
	if err != nil {
		return nil, err
	}
	events := make([]NewEvent, page.Len())
	for i := range events {
		events[i] = page.Event(i).ToNewEvent()
	}
	return events, nil
}

// ToCloudEvent writes an event that was read as a CloudEvent, in one line of JSON. The source is a
// URI such as /clinic/visits; one in the event's metadata takes precedence. An event without an id
// gets its offset and commit time, and one without a type "kimberlite.event".
func ToCloudEvent(event Event, source string) ([]byte, error) {
	packed, err := packEvents([]NewEvent{event.ToNewEvent()})
	if err != nil {
		return nil, err
	}
	defer packed.release()
	page, err := pageFrom(func(page, detail *uintptr) uint32 {
		return native.ToCloudEventsAt(unsafe.SliceData(packed.data), uintptr(len(packed.data)),
			unsafe.SliceData(packed.lengths), 1, packed.attributes, uint64(event.Offset),
			nanosecondsOf(event.Timestamp), unsafe.StringData(source), uintptr(len(source)),
			page, detail)
	})
	return page.data, err
}

// pageFrom calls a function of the library that needs no client and gives a page.
func pageFrom(function func(page, detail *uintptr) uint32) (Page, error) {
	if err := native.Load(); err != nil {
		return Page{}, loadError(err)
	}
	var page, detail uintptr
	if code := function(&page, &detail); code != 0 {
		return Page{}, taken(code, detail)
	}
	defer native.PageFree(page)
	return copied(page, false)
}
