#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "error.hpp"
#include "filter.hpp"
#include "shapes.hpp"
#include "types.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {

/// The options of `create_stream`.
struct CreateStreamOptions {
  /// Checks the case of an existing stream's name on a server of 0.1.1 too. Later databases
  /// always reject another case with STREAM_EXISTS.
  bool exact_name = false;
  /// The call's deadline.
  Timeout timeout = std::nullopt;
};

/// A condition of a write: a stream has no event for a subject at or after an offset.
struct SubjectCondition {
  /// The subject.
  std::string subject{};
  /// The `resume_offset()` of the forward read that the write is based on, or 0 if the subject must
  /// have no events yet.
  Offset since_offset = 0;
  /// The stream, which a transaction requires; by default the stream of the append.
  std::optional<StreamId> stream = std::nullopt;
  /// Selects the stream by its name instead of its id.
  std::optional<std::string> stream_name = std::nullopt;
};

/// The options of `append` and `transact`.
struct WriteOptions {
  /// Appends only if this is the stream's next offset, and otherwise fails with OFFSET_MISMATCH. A
  /// transaction has one in each StreamAppend instead.
  std::optional<Offset> expected_offset = std::nullopt;
  /// Retries a write whose outcome is unknown, with the error's `append_key()`. Given the same
  /// events, the call returns the outcome of the first attempt or appends them now, but never
  /// twice.
  std::optional<AppendKey> key = std::nullopt;
  // generated: cpp_fields(append_options, fixed_place=true)
  /// Deduplicates the write by event id, which every event must have. A repeat returns the first
  /// result, even in another process. The same id with other content fails with
  /// `EVENT_ID_CONFLICT`.
  bool idempotent = false;
  // /generated
  /// Appends only if all conditions hold, and otherwise fails with OFFSET_MISMATCH.
  std::vector<SubjectCondition> conditions{};
  /// The call's deadline.
  Timeout timeout = std::nullopt;
  // generated: cpp_fields(append_options)
  /// Creates the stream with this data class if it does not exist, and fails with `STREAM_EXISTS`
  /// if it has another class. Only for appends by stream name.
  std::optional<DataClass> create_stream = std::nullopt;
  /// Adds this W3C trace context to the metadata of each event that has none.
  std::string traceparent{};
  /// Fails the append with `REMOVED` if any of the stream's events were erased after this position.
  /// Pass that of the first page from which the new events are derived.
  std::uint64_t read_position = 0;
  /// Makes the append `idempotent`, and gives its events ids that consist of this one and their
  /// index. They must have no ids of their own.
  std::string request_id{};
  /// Fails the write with `REMOVED` if events that it was derived from were erased after this
  /// position. In a stream with subject conditions, only those subjects count, and each condition
  /// must start directly after the last event that was read, or at 0 without any.
  std::uint64_t history_position = 0;
  // /generated
};

/// The options of `read` and `events`.
struct PageOptions {
  /// Where a forward read starts.
  Offset from_offset = 0;
  /// The maximum number of events per page; by default 1,000 for `read` and 10,000 for `events`.
  std::optional<std::uint64_t> max_events = std::nullopt;
  /// The approximate maximum size of a page, which has at least one event; 0 for the database's
  /// limit.
  std::uint64_t max_bytes = 0;
  /// Reads only matching events. They have origins, and their offsets have gaps.
  std::optional<Filter> filter = std::nullopt;
  // generated: cpp_fields(read_options, fixed_place=true)
  /// Returns the newest events first, each with its origin.
  bool backwards = false;
  /// Sets the exclusive upper bound of a read with `backwards`; by default the end of the stream.
  std::optional<Offset> before_offset = std::nullopt;
  // /generated
  /// Waits until the result reflects at least this position, which another call returned.
  Position min_position = 0;
  /// Allows older data, from a member of a cluster that lags behind.
  bool stale = false;
  /// The deadline of each page.
  Timeout timeout = std::nullopt;
  // generated: cpp_fields(read_options)
  /// Skips expired events instead of failing with `REMOVED`.
  bool skip_expired = false;
  /// Gives the commit time of the last event that the application has read from the stream. The
  /// read fails with `OFFSET_OUT_OF_RANGE` if the stream was recreated or restored, and no longer
  /// has that event. The zero value means unset.
  Timestamp last_timestamp{};
  /// Omits the events after this position. Removed events stay removed.
  std::optional<std::uint64_t> as_of = std::nullopt;
  /// Fails with `REMOVED` if an erasure took some events of the subjects and left others; a forward
  /// read checks only those from its start on. Without subjects, a forward read fails if earlier
  /// events were erased after its first one was appended, and a backward read if any event before
  /// its start was removed.
  bool whole_history = false;
  /// Fails a forward read with `REMOVED` if events before its start were removed after this
  /// position. With subjects, only their erasures count, and the read must start directly after the
  /// last event that was read.
  std::uint64_t history_position = 0;
  /// Omits the events that were committed after this time. It cannot be combined with `as_of`.
  std::optional<Timestamp> as_of_time = std::nullopt;
  // /generated
};

/// The options of `subscribe`.
struct SubscribeOptions {
  /// The offset of the first event.
  Offset from_offset = 0;
  /// Delivers only matching events. They have origins, and their offsets have gaps.
  std::optional<Filter> filter = std::nullopt;
  /// Reports changes of the state.
  StateCallback on_state{};
  /// The deadline for opening.
  Timeout timeout = std::nullopt;
  // generated: cpp_fields(subscribe_options)
  /// Skips expired events instead of failing with `REMOVED`.
  bool skip_expired = false;
  /// Gives the commit time of the last event that the application processed. Subscribing fails with
  /// `OFFSET_OUT_OF_RANGE` if the database no longer has that history. The zero value means unset.
  Timestamp last_timestamp{};
  /// Starts after the existing events, in place of an offset or a place. An existing named reader
  /// or group resumes as usual.
  bool from_now = false;
  /// Ends a subscription to all streams after the events that exist when it is opened. Loops over
  /// it then end normally.
  bool until_now = false;
  /// Ends it after the events of this position instead, with or without `until_now`; 0 means unset.
  /// A future position is `OFFSET_OUT_OF_RANGE`.
  std::uint64_t until_position = 0;
  /// Also delivers a removal notice, in order with the events, whenever events of the selected
  /// streams are erased or expire.
  bool removal_notices = false;
  /// Lets a named reader or group continue without the passed events of streams or types that its
  /// filter or grants did not include then. By default, it fails with `OFFSET_OUT_OF_RANGE`.
  bool accept_gap = false;
  // /generated
};

/// The options of `worker`, in addition to its FollowOptions. Zero selects the default.
struct WorkerOptions {
  // generated: cpp_fields(worker_options + worker_flags)
  /// Sets the number of partitions of a new group, which limits how many workers it can use. By
  /// default, an existing group keeps its number and a new one has 64.
  std::uint64_t partitions = 0;
  /// Parks an event after this many failures, including crashes of its worker. Its subject's later
  /// events wait, and other subjects continue. By default, it is retried forever.
  std::uint64_t max_attempts = 0;
  /// Sets the pause after an event's first failure, which doubles with each further one; 100 ms by
  /// default.
  std::uint64_t backoff_ms = 0;
  /// Limits the pause between two attempts; by default 30 s, or `backoff_ms` if that is longer.
  std::uint64_t max_backoff_ms = 0;
  /// Limits one call of the handler. If the call has not ended a second later, it counts as a
  /// failure, and other workers take over until it ends.
  std::uint64_t handler_timeout_ms = 0;
  /// Limits the number of events in one call of a batch handler. A worker never waits to fill a
  /// batch.
  std::uint64_t batch_size = 0;
  /// States the default, which is the opposite of `unordered_streams`.
  bool ordered_streams = false;
  /// Lets events without a subject overtake a parked one of their stream, as in a job queue. By
  /// default, they wait behind it.
  bool unordered_streams = false;
  // /generated
};

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite

/// @cond
// Structured bindings omit the options of later versions.
KIMBERLITE_BINDINGS(SubjectCondition, 3, value.subject, value.since_offset, value.stream);
KIMBERLITE_BINDINGS(WriteOptions, 8, value.expected_offset, value.key, value.idempotent,
                    value.conditions, value.timeout, value.create_stream, value.traceparent,
                    value.read_position);
KIMBERLITE_BINDINGS(PageOptions, 10, value.from_offset, value.max_events, value.max_bytes,
                    value.filter, value.backwards, value.before_offset, value.min_position,
                    value.stale, value.timeout, value.skip_expired);
KIMBERLITE_BINDINGS(SubscribeOptions, 10, value.from_offset, value.filter, value.on_state,
                    value.timeout, value.skip_expired, value.last_timestamp, value.from_now,
                    value.until_now, value.until_position, value.removal_notices);
KIMBERLITE_BINDINGS(WorkerOptions, 4, value.partitions, value.max_attempts, value.backoff_ms,
                    value.max_backoff_ms);
/// @endcond
