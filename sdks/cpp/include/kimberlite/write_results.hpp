#pragma once

#include <kimberlite-ffi.h>

#include <cstddef>
#include <cstdint>
#include <vector>

#include "shapes.hpp"
#include "types.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {

/// Whether an idempotent write found its events already stored.
enum class Repeat : std::uint8_t {
  /// The write appended its events.
  No = KMB_REPEAT_NO,
  /// They were already stored.
  Yes = KMB_REPEAT_YES,
  /// The server did not report it.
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

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite

/// @cond
KIMBERLITE_BINDINGS(AppendResult, 4, value.first_offset, value.count, value.timestamp,
                    value.position);
KIMBERLITE_BINDINGS(TransactResult, 3, value.first_offsets, value.timestamp, value.position);
/// @endcond
