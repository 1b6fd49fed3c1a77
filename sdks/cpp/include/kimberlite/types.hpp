#pragma once

#include <kimberlite-ffi.h>

#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <limits>
#include <optional>
#include <ostream>
#include <ratio>
#include <string>
#include <tuple>

#include "generated.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {

/// A stream's id, as `create_stream` returns it. It is a separate type, so that it cannot be
/// confused with an offset.
struct StreamId {
  /// The number, to store it elsewhere.
  std::uint64_t value = 0;

  /// Whether both identify the same stream.
  friend constexpr bool operator==(StreamId left, StreamId right) noexcept {
    return left.value == right.value;
  }
  /// Prints the number.
  friend std::ostream &operator<<(std::ostream &out, StreamId id) { return out << id.value; }
  /// The order of creation.
  friend constexpr bool operator<(StreamId left, StreamId right) noexcept {
    return left.value < right.value;
  }
};

/// An event's number within its stream, counted from 0 without gaps.
using Offset = std::uint64_t;

/// A point in the database's history: an opaque number that only grows.
using Position = std::uint64_t;

/// A point in the order of a tenant's events, which is by position, stream and offset. The events
/// from it on come next: `Place{}` is the start, and `Place{position}` is before all of a position.
struct Place {
  /// A position.
  Position position = 0;
  /// A stream within that position.
  StreamId stream_id{};
  /// An offset of that stream.
  Offset offset = 0;

  /// The place from which to follow only what is committed from now on.
  static constexpr Place now() noexcept { return {KMB_FROM_NOW}; }

  /// Whether both are the same place.
  friend constexpr bool operator==(const Place &left, const Place &right) noexcept {
    return left.position == right.position && left.stream_id == right.stream_id &&
           left.offset == right.offset;
  }
  /// The order of the events.
  friend constexpr bool operator<(const Place &left, const Place &right) noexcept {
    return std::tie(left.position, left.stream_id, left.offset) <
           std::tie(right.position, right.stream_id, right.offset);
  }
};

/// A time in nanoseconds since the Unix epoch.
using Timestamp = std::chrono::time_point<std::chrono::system_clock, std::chrono::nanoseconds>;

/// How long a call may take; by default the client's `timeout`. Every call has a deadline, so
/// `forever` is refused.
using Timeout = std::optional<std::chrono::milliseconds>;

/// Waits without a limit.
inline constexpr std::chrono::milliseconds forever = (std::chrono::milliseconds::max)();

/// A SHA-256 hash.
struct Hash {
  /// Its bytes.
  std::array<std::uint8_t, KMB_HASH_BYTES> bytes{};

  /// Returns it as 64 hexadecimal digits.
  std::string hex() const {
    std::string text;
    for (const std::uint8_t byte : bytes) {
      text += "0123456789abcdef"[byte >> 4];
      text += "0123456789abcdef"[byte & 15];
    }
    return text;
  }

  /// Whether both are equal.
  friend bool operator==(const Hash &left, const Hash &right) noexcept {
    return left.bytes == right.bytes;
  }
};

/// The options of every call.
struct CallOptions {
  /// The call's deadline.
  Timeout timeout = std::nullopt;
};

/// The options of a query.
struct QueryOptions {
  /// Waits until the result reflects at least this position, which another call returned.
  Position min_position = 0;
  /// Allows older data, from a member of a cluster that lags behind.
  bool stale = false;
  /// The call's deadline.
  Timeout timeout = std::nullopt;
};

/// Which state a query sees.
class At {
 public:
  /// The newest.
  static At now() noexcept { return {KMB_AT_NOW, 0}; }
  /// As of a position that another call returned.
  static At position(Position position) noexcept { return {KMB_AT_POSITION, position}; }
  /// As of a time. In seconds or smaller units it means the end of the unit, so that a query at an
  /// event's own time includes the event; in larger units it means the beginning.
  template <typename Duration>
  static At time(std::chrono::time_point<std::chrono::system_clock, Duration> time) noexcept {
    using std::chrono::nanoseconds;
    using std::chrono::seconds;
    constexpr bool is_whole = std::ratio_less_equal_v<typename Duration::period, std::ratio<1>> &&
                              !std::chrono::treat_as_floating_point_v<typename Duration::rep>;
    const auto since = time.time_since_epoch();
    const auto second = std::chrono::floor<std::chrono::duration<std::int64_t>>(since);
    if (second.count() < 0) {
      return {KMB_AT_TIMESTAMP, 0};
    }
    auto rest = std::chrono::duration_cast<nanoseconds>(since - second).count();
    if constexpr (is_whole) {
      rest += nanoseconds(Duration(1)).count() - 1;
    }
    constexpr std::uint64_t most = (std::numeric_limits<std::uint64_t>::max)();
    constexpr std::uint64_t unit = nanoseconds(seconds(1)).count();
    const auto count = static_cast<std::uint64_t>(second.count());
    return {KMB_AT_TIMESTAMP,
            count >= most / unit ? most : count * unit + static_cast<std::uint64_t>(rest)};
  }

  /// The number of the kind in the C ABI.
  std::uint8_t kind() const noexcept { return kind_; }
  /// The position or the time.
  std::uint64_t value() const noexcept { return value_; }

 private:
  At(std::uint8_t kind, std::uint64_t value) noexcept : kind_(kind), value_(value) {}

  std::uint8_t kind_;
  std::uint64_t value_;
};

/// Information about a stream.
struct StreamInfo {
  /// Its id.
  StreamId stream_id;
  /// Its name.
  std::string name;
  /// The class of its data.
  DataClass data_class = DataClass::PHI;
  /// The offset of the next event: the number of events, including expired ones.
  Offset next_offset = 0;
  /// When it was created.
  Timestamp created;
  /// When its newest event was committed; the epoch if it has no events.
  Timestamp last_timestamp;
  /// The size of its event data, in bytes.
  std::uint64_t data_bytes = 0;
  /// The last hash of its chain.
  Hash head;
};

/// The result of verifying a stream's hash chain.
struct Verification {
  /// Whether every block matches the chain.
  bool valid = false;
  /// The number of events verified.
  std::uint64_t count = 0;
  /// The first offset of the block that does not match the chain; nothing if all blocks match.
  std::optional<Offset> first_bad_offset = std::nullopt;
  /// The last hash of the chain that was verified.
  Hash head;
  /// The position that the result reflects.
  Position position = 0;
};

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite

/// @cond
// Streams can be keys of std::unordered_map.
template <>
struct std::hash<kimberlite::StreamId> {
  std::size_t operator()(kimberlite::StreamId id) const noexcept {
    return std::hash<std::uint64_t>()(id.value);
  }
};
/// @endcond
