#pragma once

#include <kimberlite-ffi.h>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <limits>
#include <optional>
#include <ratio>
#include <string>
#include <string_view>

#include "types.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {
namespace internal {

/// A time of the system's clock, in any unit.
template <typename Duration>
using Clock = std::chrono::time_point<std::chrono::system_clock, Duration>;

/// A time as whole seconds since the Unix epoch and additional nanoseconds, which cannot overflow.
struct Parts {
  std::int64_t seconds = 0;
  std::int64_t nanoseconds = 0;
};

template <typename Duration>
Parts parts_of(Clock<Duration> time) {
  const auto since = time.time_since_epoch();
  // This rounds towards zero, because the second before the earliest Timestamp would overflow.
  const auto seconds = std::chrono::duration_cast<std::chrono::duration<std::int64_t>>(since);
  const std::int64_t beyond = std::chrono::floor<std::chrono::nanoseconds>(since - seconds).count();
  return beyond < 0 ? Parts{seconds.count() - 1, beyond + std::nano::den}
                    : Parts{seconds.count(), beyond};
}

inline constexpr std::int64_t seconds_of_day = 86'400;
inline constexpr std::int64_t last_year = 9999;

/// Returns the number of days from 1970-01-01 to a date. Here, years begin in March, so that a leap
/// day is the last day of the year.
constexpr std::int64_t day_of(std::int64_t year, std::int64_t month, std::int64_t day) {
  year -= month <= 2 ? 1 : 0;
  const std::int64_t era = (year >= 0 ? year : year - 399) / 400;
  const std::int64_t of_era = year - era * 400;
  const std::int64_t of_year = (153 * (month + (month > 2 ? -3 : 9)) + 2) / 5 + day - 1;
  return era * 146'097 + of_era * 365 + of_era / 4 - of_era / 100 + of_year - 719'468;
}

/// Formats a time so that SQL can compare it with the column timestamp: ISO 8601 in UTC, with as
/// many digits as in every SDK. Returns an empty text for a time that SQL does not support.
inline std::string iso(Parts time) {
  if (time.seconds < day_of(0, 1, 1) * seconds_of_day ||
      time.seconds >= day_of(last_year + 1, 1, 1) * seconds_of_day) {
    return {};
  }
  std::int64_t day = time.seconds / seconds_of_day;
  std::int64_t second = time.seconds % seconds_of_day;
  if (second < 0) {
    second += seconds_of_day;
    day -= 1;
  }
  // The search starts with an estimate of the year that is not too high, and finds the last month
  // that has begun.
  std::int64_t year = 1970 + day * 400 / 146'097 - 2;
  while (day_of(year + 1, 1, 1) <= day) {
    ++year;
  }
  std::int64_t month = 12;
  while (day_of(year, month, 1) > day) {
    --month;
  }
  const bool whole = time.nanoseconds % 1000 == 0;
  char text[sizeof "2026-01-02T03:04:05.123456789Z"];
  const auto number = [](std::int64_t value) { return static_cast<int>(value); };
  std::snprintf(text, sizeof text, "%04d-%02d-%02dT%02d:%02d:%02d.%0*dZ", number(year),
                number(month), number(day - day_of(year, month, 1) + 1), number(second / 3600),
                number(second / 60 % 60), number(second % 60), whole ? 6 : 9,
                number(whole ? time.nanoseconds / 1000 : time.nanoseconds));
  return text;
}

/// Converts one cell, in the form of KmbCells. Returns nothing if it is not a time.
inline std::optional<Parts> cell_time(std::uint8_t type, std::uint64_t value, std::string_view heap,
                                      std::string_view column) {
  const auto *bytes = reinterpret_cast<const std::uint8_t *>(heap.data());
  std::int64_t time[2] = {};
  const KmbError error = kmb_cells_to_times(&type, &value, 1, 1, bytes, heap.size(), 0,
                                            column.data(), column.size(), time, nullptr);
  return error == KMB_OK && time[1] >= 0 ? std::optional(Parts{time[0], time[1]}) : std::nullopt;
}

inline std::optional<Parts> parsed(std::string_view text) {
  return cell_time(KMB_PARAM_STRING, text.size(), text, {});
}

inline std::optional<Parts> counted(std::int64_t number, std::string_view column) {
  return cell_time(KMB_PARAM_INT64, static_cast<std::uint64_t>(number), {}, column);
}

/// Returns the time in a unit, rounded down; nothing if it does not fit.
template <typename Duration>
std::optional<Clock<Duration>> in_unit(Parts time) {
  using Rep = typename Duration::rep;
  using Wide = std::chrono::duration<long double, typename Duration::period>;
  const auto count = [](std::int64_t seconds) {
    return Wide(std::chrono::duration<long double>(seconds)).count();
  };
  if (count(time.seconds) < static_cast<long double>(std::numeric_limits<Rep>::lowest()) ||
      count(time.seconds + 1) >= static_cast<long double>((std::numeric_limits<Rep>::max)())) {
    return std::nullopt;
  }
  return Clock<Duration>(
      std::chrono::floor<Duration>(std::chrono::duration<std::int64_t>(time.seconds)) +
      std::chrono::floor<Duration>(std::chrono::nanoseconds(time.nanoseconds)));
}

}  // namespace internal
}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
