#pragma once

#include <kimberlite-ffi.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "batch.hpp"
#include "error.hpp"
#include "page.hpp"
#include "shapes.hpp"
#include "types.hpp"
#include "write_results.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {

/// An append of a transaction.
struct StreamAppend {
  /// The stream, which no other append of the transaction may have.
  StreamId stream{};
  /// At least one event.
  Batch events;
  /// The transaction happens only if this is the stream's next offset.
  std::optional<Offset> expected_offset = std::nullopt;
  /// Selects the stream by its name instead of its id.
  std::optional<std::string> stream_name = std::nullopt;
};

/// A condition of a transaction: a stream still ends at an offset.
struct Unchanged {
  /// The stream.
  StreamId stream{};
  /// The next offset that it must have.
  Offset offset = 0;
  /// Selects the stream by its name instead of its id.
  std::optional<std::string> stream_name = std::nullopt;
};

namespace internal {

inline TransactResult transact_result(KmbTransacted *done) {
  const std::unique_ptr<KmbTransacted, Freed<kmb_transacted_free>> owned(done);
  return {{done->first_offsets, done->first_offsets + done->count},
          time_of(done->timestamp_ns),
          done->position,
          static_cast<Repeat>(kmb_transacted_repeat(done))};
}

/// A transaction as `kmb_transact_with` takes it.
class PackedTransaction {
 public:
  static Result<PackedTransaction> of(const std::vector<StreamAppend> &appends,
                                      const std::vector<Unchanged> &unchanged) {
    auto events = std::make_unique<Batch>();
    std::vector<KmbStreamPart> parts;
    parts.reserve(appends.size() + unchanged.size());
    for (const StreamAppend &append : appends) {
      const Result<std::uint64_t> offset = expected(append.expected_offset);
      if (!offset) {
        return offset.error();
      }
      parts.push_back({append.stream.value, *offset, append.events.size()});
      events->extend(append.events);
    }
    for (const Unchanged &condition : unchanged) {
      parts.push_back({condition.stream.value, condition.offset, 0});
    }
    Result<PackedBatch> packed = PackedBatch::of(*events);
    if (!packed) {
      return packed.error();
    }
    return PackedTransaction{std::move(parts), std::move(events), *std::move(packed)};
  }

  std::vector<KmbStreamPart> parts;
  /// `packed` points to it, so it must not move with this object.
  std::unique_ptr<const Batch> events;
  PackedBatch packed;
};

}  // namespace internal

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite

/// @cond
KIMBERLITE_BINDINGS(StreamAppend, 3, value.stream, value.events, value.expected_offset);
KIMBERLITE_BINDINGS(Unchanged, 2, value.stream, value.offset);
/// @endcond
