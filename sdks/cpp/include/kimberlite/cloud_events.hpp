#pragma once

#include <kimberlite-ffi.h>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "batch.hpp"
#include "error.hpp"
#include "event.hpp"
#include "page.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {

namespace internal {

inline Result<std::vector<NewEvent>> parse_cloud_events(std::string_view json) {
  KmbPage *raw = nullptr;
  KmbDetail *detail = nullptr;
  const KmbError error = kmb_from_cloud_events(json.data(), json.size(), &raw, &detail);
  if (error != KMB_OK) {
    return Error::take(error, detail);
  }
  using Text = std::optional<std::string>;
  const Page page(raw);
  std::vector<NewEvent> events;
  events.reserve(page.size());
  for (const Event event : page) {
    events.push_back({event.data.string(), Text(event.type()), Text(event.subject()),
                      Text(event.event_id()), event.time(), Text(event.metadata())});
  }
  return events;
}

inline Result<std::string> format_cloud_event(const Event &event, std::string_view source) {
  Batch batch;
  batch.add(event);
  const Result<PackedBatch> packed = PackedBatch::of(batch);
  if (!packed) {
    return packed.error();
  }
  KmbPage *lines = nullptr;
  KmbDetail *detail = nullptr;
  const auto timestamp_ns = static_cast<std::uint64_t>(event.timestamp.time_since_epoch().count());
  const KmbError error =
      kmb_to_cloud_events_at(packed->data().data(), packed->data().size(), packed->lengths(),
                             batch.size(), packed->attributes(), event.offset, timestamp_ns,
                             source.data(), source.size(), &lines, &detail);
  if (error != KMB_OK) {
    return Error::take(error, detail);
  }
  return Page(lines).data().string();
}

}  // namespace internal

/// Returns the events of one CloudEvent in JSON, or of an array of them. Errors arrive as from a
/// Client; `from_cloud_events<kimberlite::Returns>` always returns a Result.
template <typename Failures = internal::DefaultFailures>
typename Failures::template Returned<std::vector<NewEvent>> from_cloud_events(
    std::string_view json) {
  return Failures::give(internal::parse_cloud_events(json));
}

/// Returns an event as a CloudEvent, in one line of JSON. `source` is a URI such as
/// `/clinic/visits`, which is used unless the metadata has a source; an event without an id gets
/// its offset and commit time, as `{offset}-{timestamp_ns}`. Errors arrive as from
/// `from_cloud_events`.
template <typename Failures = internal::DefaultFailures>
typename Failures::template Returned<std::string> to_cloud_event(const Event &event,
                                                                 std::string_view source) {
  return Failures::give(internal::format_cloud_event(event, source));
}

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
