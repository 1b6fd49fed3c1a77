#pragma once

#include <kimberlite-ffi.h>

#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "batch.hpp"
#include "request_options.hpp"
#include "transaction.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {

/// Superseded by WriteOptions.
struct AppendOptions {
  /// Appends only if this is the stream's next offset. Otherwise the error is OFFSET_MISMATCH,
  /// whose `value()` is the actual next offset.
  std::optional<Offset> expected_offset = std::nullopt;
  /// The call's deadline.
  Timeout timeout = std::nullopt;
};

/// Superseded by PageOptions.
struct ReadOptions {
  /// The offset of the first event.
  Offset from_offset = 0;
  /// The maximum number of events.
  std::uint64_t max_events = KMB_READ_EVENTS;
  /// The approximate maximum number of bytes, but at least one event is read; 0 means the limit of
  /// the database.
  std::uint64_t max_bytes = 0;
  /// Waits until the result reflects at least this position, which another call returned.
  Position min_position = 0;
  /// Allows older data, from a member of a cluster that lags behind.
  bool stale = false;
  /// The call's deadline.
  Timeout timeout = std::nullopt;
};

/// Superseded by PageOptions.
struct IterationOptions {
  /// The offset of the first event.
  Offset from_offset = 0;
  /// The number of events to read at a time.
  std::uint64_t page_events = KMB_PAGE_EVENTS;
  /// The deadline of each page.
  Timeout timeout = std::nullopt;
};

namespace internal {

/// The released overloads of both clients, which forward to the current ones. Their option structs
/// cannot grow, because programs may declare them `constexpr`. The current overloads are templates,
/// so that a braced list which matches both resolves to the one here instead of being ambiguous.
template <typename Client>
class LegacyCalls {
 public:
  auto create_stream(std::string_view name, DataClass data_class, const CallOptions &options) {
    return self().create_stream(name, data_class, CreateStreamOptions{false, options.timeout});
  }

  auto append(StreamId stream, const Batch &events, const AppendOptions &options) {
    return self().append(stream, events, converted(options, std::nullopt));
  }

  auto append_with_key(const AppendKey &key, StreamId stream, const Batch &events,
                       const AppendOptions &options = {}) {
    return self().append(stream, events, converted(options, key));
  }

  auto transact(const std::vector<StreamAppend> &appends, const std::vector<Unchanged> &unchanged,
                const CallOptions &options) {
    return self().transact(appends, unchanged, converted(options, std::nullopt));
  }

  auto transact_with_key(const AppendKey &key, const std::vector<StreamAppend> &appends,
                         const std::vector<Unchanged> &unchanged = {},
                         const CallOptions &options = {}) {
    return self().transact(appends, unchanged, converted(options, key));
  }

  auto read(StreamId stream, const ReadOptions &options) {
    return self().read(stream, converted(options, std::nullopt));
  }

  auto read_filtered(StreamId stream, const Filter &filter, const ReadOptions &options = {}) {
    return self().read(stream, converted(options, filter));
  }

  auto subscribe(StreamId stream, Offset from_offset, const CallOptions &options = {}) {
    return self().subscribe(stream, SubscribeOptions{from_offset, {}, {}, options.timeout});
  }

  auto subscribe_filtered(StreamId stream, const Filter &filter, Offset from_offset = 0,
                          const CallOptions &options = {}) {
    return self().subscribe(stream, SubscribeOptions{from_offset, filter, {}, options.timeout});
  }

 protected:
  // Only the blocking client makes these public.
  auto events(StreamId stream, const IterationOptions &options) {
    return self().events(stream, converted(options, std::nullopt));
  }

  auto events_filtered(StreamId stream, const Filter &filter,
                       const IterationOptions &options = {}) {
    return self().events(stream, converted(options, filter));
  }

 private:
  Client &self() noexcept { return static_cast<Client &>(*this); }

  static WriteOptions converted(const AppendOptions &old, std::optional<AppendKey> key) {
    return {old.expected_offset, key, false, {}, old.timeout};
  }

  static WriteOptions converted(const CallOptions &old, std::optional<AppendKey> key) {
    return converted(AppendOptions{std::nullopt, old.timeout}, key);
  }

  static PageOptions converted(const ReadOptions &old, const std::optional<Filter> &filter) {
    PageOptions options{old.from_offset, old.max_events, old.max_bytes, filter};
    options.min_position = old.min_position;
    options.stale = old.stale;
    options.timeout = old.timeout;
    return options;
  }

  static PageOptions converted(const IterationOptions &old, const std::optional<Filter> &filter) {
    return converted(ReadOptions{old.from_offset, old.page_events, 0, 0, false, old.timeout},
                     filter);
  }
};

}  // namespace internal
}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
