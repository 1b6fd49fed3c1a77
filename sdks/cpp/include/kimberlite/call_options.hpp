#pragma once

#include <kimberlite-ffi.h>

#include <algorithm>
#include <chrono>
#include <cstdint>

#include "types.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {
namespace internal {

/// Converts a duration for the library: negative ones become 0, and the longest means no limit.
inline std::uint64_t milliseconds(std::chrono::milliseconds duration) noexcept {
  return duration == forever
             ? KMB_FOREVER
             : static_cast<std::uint64_t>(std::max<std::int64_t>(0, duration.count()));
}

/// Converts a deadline for the library: 0 means the client's, so one that has passed becomes a
/// millisecond.
inline std::uint64_t deadline(const Timeout &timeout) noexcept {
  return timeout ? std::max<std::uint64_t>(1, milliseconds(*timeout)) : 0;
}

/// The rest of a timeout.
class Countdown {
 public:
  explicit Countdown(std::chrono::milliseconds timeout) noexcept
      : timeout_(timeout), start_(timeout == forever ? Clock::time_point() : Clock::now()) {}

  std::chrono::milliseconds left() const noexcept {
    if (timeout_ == forever) {
      return forever;
    }
    const auto elapsed = std::chrono::floor<std::chrono::milliseconds>(Clock::now() - start_);
    return (std::max)(timeout_, elapsed) - elapsed;
  }

  bool is_over() const noexcept { return left().count() == 0; }

 private:
  using Clock = std::chrono::steady_clock;

  std::chrono::milliseconds timeout_;
  Clock::time_point start_;
};

inline KmbCallOptions call_options(const Timeout &timeout, Position min_position = 0,
                                   bool stale = false) noexcept {
  KmbCallOptions options{};
  options.timeout_ms = deadline(timeout);
  options.min_position = min_position;
  options.flags = stale ? KMB_CALL_STALE : 0;
  return options;
}

}  // namespace internal
}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
