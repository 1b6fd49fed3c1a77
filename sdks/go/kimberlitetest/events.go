package kimberlitetest

import (
	"time"

	"github.com/kimberlitedb/kimberlite-go"
)

// RecordedEvent returns an event as a read would return it, to test a handler without a database.
// Its timestamp is the Unix epoch.
func RecordedEvent(event kimberlite.NewEvent, offset kimberlite.Offset) kimberlite.Event {
	recorded := kimberlite.Event{Offset: offset, Timestamp: time.Unix(0, 0).UTC(), Data: event.Data}
	attributes := kimberlite.Attributes{
		Type: event.Type, Subject: event.Subject, EventID: event.EventID,
		Time: event.Time.UTC(), Metadata: event.Metadata,
	}
	if attributes != (kimberlite.Attributes{}) {
		recorded.Attributes = &attributes
	}
	return recorded
}
