#pragma once

#include <kimberlite-ffi.h>

#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "batch.hpp"
#include "call_options.hpp"
#include "error.hpp"
#include "filter.hpp"
#include "generated_options.hpp"
#include "request_options.hpp"
#include "transaction.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {
namespace internal {

// Each `pass_` function packs a request, and calls `send` with the arguments that the blocking and
// the submitting function of the library have in common. `send` returns a Result.

/// The stream of a call: an id, or 0 and a name.
struct StreamArgument {
  explicit StreamArgument(StreamId stream) noexcept : id(stream.value) {}
  // An empty view may be null, which the library would read as no name.
  explicit StreamArgument(std::string_view stream) noexcept : name(stream.empty() ? "" : stream) {}

  std::uint64_t id = 0;
  std::string_view name;
};

inline KmbPlace raw_place(const Place &place) noexcept {
  return {place.position, place.stream_id.value, place.offset};
}

/// Returns the library's option `stream_names` for lists of parts; empty if none has a name.
template <typename... Parts>
std::string stream_names(const std::vector<Parts> &...lists) {
  std::string lines;
  const auto add = [&lines](const auto &list) {
    for (const auto &part : list) {
      lines += part.stream_name ? "=" + *part.stream_name + "\n" : "\n";
    }
  };
  (add(lists), ...);
  return lines.size() == (lists.size() + ...) ? std::string() : lines;
}

/// The result points to `options`, to `names` and to `conditions`, which this fills.
inline KmbAppendOptions raw_write(const WriteOptions &options, const PackedBatch &events,
                                  const std::string &names,
                                  std::vector<KmbSubjectCondition> &conditions) {
  for (const SubjectCondition &condition : options.conditions) {
    conditions.push_back({condition.stream.value_or(StreamId{}).value, condition.since_offset,
                          condition.subject.data(), condition.subject.size()});
  }
  const AppendKey key = options.key.value_or(AppendKey{});
  KmbAppendOptions raw = pack_append(options);
  raw.flags |= options.expected_offset ? KMB_APPEND_EXPECT_OFFSET : 0U;
  raw.flags |= KMB_APPEND_REPORT_REPEAT;
  raw.flags |= options.key ? KMB_APPEND_WITH_KEY : 0U;
  raw.expected_offset = options.expected_offset.value_or(0);
  raw.key_producer_id = key.producer_id;
  raw.key_sequence = key.sequence;
  raw.conditions = conditions.data();
  raw.condition_count = conditions.size();
  raw.attributes = events.attributes();
  raw.stream_names = names.data();
  raw.stream_names_len = names.size();
  return raw;
}

template <typename T, typename Send>
Result<T> pass_append(StreamArgument stream, const Batch &events, const WriteOptions &options,
                      const Send &send) {
  const Result<PackedBatch> packed = PackedBatch::of(events);
  if (!packed) {
    return packed.error();
  }
  std::vector<KmbSubjectCondition> conditions;
  const std::string names = stream_names(options.conditions);
  KmbAppendOptions raw = raw_write(options, *packed, names, conditions);
  raw.stream_name = stream.name.data();
  raw.stream_name_len = stream.name.size();
  const KmbCallOptions call = call_options(options.timeout);
  return send(stream.id, packed->data().data(), packed->data().size(), packed->lengths(),
              events.size(), &raw, &call);
}

template <typename T, typename Send>
Result<T> pass_transaction(const std::vector<StreamAppend> &appends,
                           const std::vector<Unchanged> &unchanged, const WriteOptions &options,
                           const Send &send) {
  const Result<PackedTransaction> transaction = PackedTransaction::of(appends, unchanged);
  if (!transaction) {
    return transaction.error();
  }
  const PackedBatch &packed = transaction->packed;
  std::vector<KmbSubjectCondition> conditions;
  const std::string names = stream_names(appends, unchanged, options.conditions);
  const KmbAppendOptions raw = raw_write(options, packed, names, conditions);
  const KmbCallOptions call = call_options(options.timeout);
  return send(transaction->parts.data(), appends.size(), unchanged.size(), packed.data().data(),
              packed.data().size(), packed.lengths(), &raw, &call);
}

template <typename T, typename Send>
Result<T> pass_read(StreamArgument stream, const PageOptions &options, std::uint64_t default_events,
                    const Send &send) {
  Result<PackedFilter> filter = PackedFilter::of(options.filter);
  if (!filter) {
    return filter.error();
  }
  KmbReadOptions raw = pack_read(options);
  raw.stream_name = stream.name.data();
  raw.stream_name_len = stream.name.size();
  raw.from_offset = options.from_offset;
  raw.max_events = options.max_events.value_or(default_events);
  raw.max_bytes = options.max_bytes;
  raw.filter = filter->raw();
  const KmbCallOptions call = call_options(options.timeout, options.min_position, options.stale);
  return send(stream.id, &raw, &call);
}

template <typename T, typename Send>
Result<T> pass_subscribe(StreamArgument stream, const SubscribeOptions &options, const Send &send) {
  Result<PackedFilter> filter = PackedFilter::of(options.filter);
  if (!filter) {
    return filter.error();
  }
  KmbSubscribeOptions raw = pack_subscribe(options);
  raw.stream_id = stream.id;
  raw.stream_name = stream.name.data();
  raw.stream_name_len = stream.name.size();
  raw.from_offset = options.from_offset;
  raw.filter = filter->raw();
  const KmbCallOptions call = call_options(options.timeout);
  return send(&raw, &call);
}

template <typename T, typename Send>
Result<T> pass_follow(std::optional<std::string_view> name, const FollowOptions &options,
                      const Send &send) {
  Result<PackedFilter> filter = PackedFilter::of(options);
  if (!filter) {
    return filter.error();
  }
  const KmbPlace from = raw_place(options.from);
  KmbSubscribeOptions raw = pack_subscribe(options);
  raw.flags |= KMB_SUBSCRIBE_ALL_STREAMS;
  raw.from = &from;
  raw.filter = filter->raw();
  if (name) {
    // An empty view may be null, which the library would read as an unnamed subscription.
    raw.name = name->empty() ? "" : name->data();
    raw.name_len = name->size();
  }
  const KmbCallOptions call = call_options(options.timeout);
  return send(&raw, &call);
}

}  // namespace internal
}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
