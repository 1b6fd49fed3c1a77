#pragma once

#include <kimberlite-ffi.h>

#include <cstddef>
#include <cstdint>
#include <tuple>
#include <type_traits>
#include <vector>

#include "types.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {

/// Whether an idempotent write found its events already stored.
enum class Repeat : std::uint8_t {
  /// The write appended its events.
  No = KMB_REPEAT_NO,
  /// They were already stored.
  Yes = KMB_REPEAT_YES,
  /// The server is too old to report it.
  Unknown = KMB_REPEAT_UNKNOWN,
};

/// The result of an append.
struct AppendResult {
  /// The offset of the first event; the others follow without gaps.
  Offset first_offset = 0;
  /// The number of events appended.
  std::size_t count = 0;
  /// When they were committed.
  Timestamp timestamp;
  /// The position of the append.
  Position position = 0;
  /// Whether it was a repeat. Structured bindings omit it.
  Repeat repeated = Repeat::No;
};

/// The result of a transaction.
struct TransactResult {
  /// For each append, the offset of its first event.
  std::vector<Offset> first_offsets;
  /// When it was committed.
  Timestamp timestamp;
  /// Its position, which no other events have.
  Position position = 0;
  /// Whether it was a repeat. Structured bindings omit it.
  Repeat repeated = Repeat::No;
};

/// @cond
// Structured bindings keep the number of names that they had before `repeated` was added.
template <std::size_t Index, typename Written,
          std::enable_if_t<std::is_same_v<std::decay_t<Written>, AppendResult>, int> = 0>
auto &get(Written &&done) noexcept {
  return std::get<Index>(std::tie(done.first_offset, done.count, done.timestamp, done.position));
}

template <std::size_t Index, typename Written,
          std::enable_if_t<std::is_same_v<std::decay_t<Written>, TransactResult>, int> = 0>
auto &get(Written &&done) noexcept {
  return std::get<Index>(std::tie(done.first_offsets, done.timestamp, done.position));
}
/// @endcond

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite

/// @cond
template <>
struct std::tuple_size<kimberlite::AppendResult> : std::integral_constant<std::size_t, 4> {};

template <std::size_t Index>
struct std::tuple_element<Index, kimberlite::AppendResult>
    : std::decay<decltype(kimberlite::get<Index>(kimberlite::AppendResult{}))> {};

template <>
struct std::tuple_size<kimberlite::TransactResult> : std::integral_constant<std::size_t, 3> {};

template <std::size_t Index>
struct std::tuple_element<Index, kimberlite::TransactResult>
    : std::decay<decltype(kimberlite::get<Index>(kimberlite::TransactResult{}))> {};
/// @endcond
