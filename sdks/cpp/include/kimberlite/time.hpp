#pragma once

#include <kimberlite-ffi.h>

#include <algorithm>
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

/// Parses a text from its beginning.
class Reader {
 public:
  explicit Reader(std::string_view text) noexcept : left_(text) {}

  /// Whether the whole text has been read.
  bool done() const noexcept { return left_.empty(); }

  /// Reads one of these letters, if it is next.
  bool take(std::string_view letters) noexcept {
    const bool found = !left_.empty() && letters.find(left_.front()) != std::string_view::npos;
    left_.remove_prefix(found ? 1 : 0);
    return found;
  }

  /// Reads a number with this many digits, below a limit; returns -1 if there is none.
  std::int64_t number(std::size_t digits, std::int64_t below) noexcept {
    std::int64_t value = 0;
    for (; digits > 0; --digits) {
      if (left_.empty() || left_.front() < '0' || left_.front() > '9') {
        return -1;
      }
      value = value * 10 + (left_.front() - '0');
      left_.remove_prefix(1);
    }
    return value < below ? value : -1;
  }

 private:
  std::string_view left_;
};

/// Reads the time of day and the zone after a date.
inline std::optional<Parts> time_of_day(Reader &text) {
  const std::int64_t hour = text.number(2, 24);
  const std::int64_t minute = text.take(":") ? text.number(2, 60) : -1;
  const std::int64_t second = text.take(":") ? text.number(2, 60) : 0;
  std::int64_t nanoseconds = 0;
  if (text.take(".")) {
    for (std::int64_t unit = 100'000'000; !text.done(); unit /= 10) {
      const std::int64_t digit = text.number(1, 10);
      if (digit < 0) {
        break;
      }
      nanoseconds += digit * unit;
    }
  }
  std::int64_t ahead = 0;
  if (!text.take("Zz") && !text.done()) {
    const bool east = text.take("+");
    if (!east && !text.take("-")) {
      return std::nullopt;
    }
    const std::int64_t hours = text.number(2, 24);
    text.take(":");
    const std::int64_t minutes = text.done() ? 0 : text.number(2, 60);
    if (hours < 0 || minutes < 0) {
      return std::nullopt;
    }
    ahead = (hours * 60 + minutes) * (east ? 60 : -60);
  }
  if (hour < 0 || minute < 0 || second < 0 || !text.done()) {
    return std::nullopt;
  }
  return Parts{(hour * 60 + minute) * 60 + second - ahead, nanoseconds};
}

/// Parses a date with an optional time and zone; the defaults are midnight and UTC.
inline std::optional<Parts> parsed(std::string_view value) {
  Reader text(value);
  const std::int64_t year = text.number(4, last_year + 1);
  const std::int64_t month = text.take("-") ? text.number(2, 13) : -1;
  const std::int64_t day = text.take("-") ? text.number(2, 32) : -1;
  if (year < 0 || month < 1 || day < 1 ||
      day_of(year, month, day) >= day_of(month == 12 ? year + 1 : year, month % 12 + 1, 1)) {
    return std::nullopt;
  }
  std::optional<Parts> time = Parts{};
  if (!text.done()) {
    time = text.take("Tt ") ? time_of_day(text) : std::nullopt;
  }
  if (time) {
    time->seconds += day_of(year, month, day) * seconds_of_day;
  }
  return time;
}

/// Whether a column's name ends with a suffix, ignoring case.
inline bool ends_with(std::string_view text, std::string_view end) noexcept {
  const auto same = [](char left, char right) {
    return left == right || (left >= 'A' && left <= 'Z' && left + ('a' - 'A') == right);
  };
  return text.size() >= end.size() &&
         std::equal(end.begin(), end.end(), text.end() - static_cast<std::ptrdiff_t>(end.size()),
                    [&](char wanted, char found) { return same(found, wanted); });
}

/// Converts an integer to a time: in the unit with which the column's name ends, or else in
/// seconds, like the column timestamp. Returns nothing if the unit is not certain.
inline std::optional<Parts> counted(std::int64_t number, std::string_view column) {
  const auto size =
      number < 0 ? 0 - static_cast<std::uint64_t>(number) : static_cast<std::uint64_t>(number);
  if (ends_with(column, "_ms")) {
    return parts_of(Clock<std::chrono::milliseconds>(std::chrono::milliseconds(number)));
  }
  if (ends_with(column, "_us")) {
    return parts_of(Clock<std::chrono::microseconds>(std::chrono::microseconds(number)));
  }
  if (ends_with(column, "_ns") || size >= KMB_TIME_NS_FROM) {
    return parts_of(Clock<std::chrono::nanoseconds>(std::chrono::nanoseconds(number)));
  }
  return size < KMB_TIME_SECONDS_BELOW ? std::optional<Parts>({number, 0}) : std::nullopt;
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
