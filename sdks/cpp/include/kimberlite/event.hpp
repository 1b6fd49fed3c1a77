#pragma once

#include <kimberlite-ffi.h>

#include <chrono>
#include <cstddef>
#include <optional>
#include <ratio>
#include <string>
#include <string_view>
#include <tuple>
#include <type_traits>
#include <utility>

#include "attribute_columns.hpp"
#include "byte_view.hpp"
#include "types.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {

/// When a new event happened: nothing, or a time of std::chrono::system_clock in any unit. A
/// Timestamp holds only the years 1678 to 2261, and the standard's conversion to one overflows
/// silently; with this class, the append refuses such a time.
class EventTime {
 public:
  /// No time.
  EventTime() noexcept = default;
  /// No time.
  EventTime(std::nullopt_t /*nothing*/) noexcept {}
  /// A time in nanoseconds.
  EventTime(Timestamp time) noexcept : timestamp_(time) {}

  /// A time in another unit, rounded down to nanoseconds.
  template <typename Duration>
  EventTime(std::chrono::time_point<std::chrono::system_clock, Duration> time) noexcept {
    using std::chrono::nanoseconds;
    const std::chrono::duration<long double, std::nano> wide = time.time_since_epoch();
    const auto bound = -static_cast<long double>((nanoseconds::min)().count());
    fits_ = wide.count() > -bound && wide.count() < bound;
    if (fits_) {
      // A long double may have fewer bits than an integer, and a float has fewer than a double.
      timestamp_ = Timestamp(std::chrono::treat_as_floating_point_v<typename Duration::rep>
                                 ? std::chrono::floor<nanoseconds>(wide)
                                 : std::chrono::floor<nanoseconds>(time.time_since_epoch()));
    }
  }

  /// A time that may be missing.
  template <typename Duration>
  EventTime(const std::optional<std::chrono::time_point<std::chrono::system_clock, Duration>>
                &time) noexcept
      : EventTime(time ? EventTime(*time) : EventTime()) {}

  /// The time; nothing if there is none, or if it does not fit.
  std::optional<Timestamp> timestamp() const noexcept { return timestamp_; }
  /// False for a time that a Timestamp cannot hold.
  bool fits() const noexcept { return fits_; }

 private:
  std::optional<Timestamp> timestamp_;
  bool fits_ = true;
};

/// An event with attributes, to be appended. Their names and meanings are those of CloudEvents.
/// Texts must be UTF-8, and an empty one counts as absent.
struct NewEvent {
  /// Its bytes, which need not be text.
  std::string data{};
  /// What has happened, such as `visit.created`.
  std::optional<std::string> type{};
  /// Whom or what it is about: a pseudonym such as `patient/7`, never a name.
  std::optional<std::string> subject{};
  /// The writer's id for it. Idempotent appends deduplicate by it.
  std::optional<std::string> event_id{};
  /// When it happened, which may be before 1970.
  EventTime time{};
  /// The text of a JSON object, for trace context, correlation and the content type.
  std::optional<std::string> metadata{};
};

/// One event of a stream. Its data and attributes belong to its page, and are valid as long as
/// that. A structured binding has three names: `const auto [offset, data, timestamp] = event`.
///
/// Events of a filter, a follower or a named reader also say where they are and who wrote them. For
/// other events, the functions from `stream_id` to `purpose` return nothing.
struct Event {
  /// Its offset in the stream.
  Offset offset = 0;
  /// Its bytes.
  ByteView data;
  /// When it was committed.
  Timestamp timestamp;
  /// Where the functions below find its attributes and its origin.
  internal::AttributeRow attribute_row{};

  /// What has happened.
  std::optional<std::string_view> type() const noexcept {
    return attribute_row.text(KMB_ATTRIBUTE_TYPE);
  }
  /// Whom or what it is about.
  std::optional<std::string_view> subject() const noexcept {
    return attribute_row.text(KMB_ATTRIBUTE_SUBJECT);
  }
  /// The writer's id for it.
  std::optional<std::string_view> event_id() const noexcept {
    return attribute_row.text(KMB_ATTRIBUTE_EVENT_ID);
  }
  /// When it happened, according to the writer.
  std::optional<Timestamp> time() const noexcept { return attribute_row.time(KMB_ATTRIBUTE_TIME); }
  /// The text of a JSON object, exactly as it was appended.
  std::optional<std::string_view> metadata() const noexcept {
    return attribute_row.text(KMB_ATTRIBUTE_METADATA);
  }

  /// The id of its stream.
  std::optional<StreamId> stream_id() const noexcept {
    const std::optional<Place> place = place_after();
    return place ? std::optional(place->stream_id) : std::nullopt;
  }
  /// Its stream id, offset and commit time in nanoseconds, separated by hyphens. No other event has
  /// this identity, even after a restore, so a read model can use it to detect a redelivery.
  std::optional<std::string> identity() const {
    const std::optional<StreamId> id = stream_id();
    if (!id) {
      return std::nullopt;
    }
    return std::to_string(id->value) + "-" + std::to_string(offset) + "-" +
           std::to_string(timestamp.time_since_epoch().count());
  }
  /// The name of its stream.
  std::optional<std::string_view> stream() const noexcept {
    return attribute_row.source_text(internal::SourceText::Stream);
  }
  /// The position at which it was committed, which other events may share.
  std::optional<Position> position() const noexcept {
    const std::optional<Place> place = place_after();
    return place ? std::optional(place->position) : std::nullopt;
  }
  /// The place from which `follow` continues with the next event.
  std::optional<Place> place_after() const noexcept { return attribute_row.place_after(); }
  /// The principal who wrote it, if that is known.
  std::optional<std::string_view> written_by() const noexcept {
    return attribute_row.source_text(internal::SourceText::WrittenBy);
  }
  /// The person for whom the writer acted, if any.
  std::optional<std::string_view> acting_for() const noexcept {
    return attribute_row.source_text(internal::SourceText::ActingFor);
  }
  /// The purpose that the writer gave, if any.
  std::optional<std::string_view> purpose() const noexcept {
    return attribute_row.source_text(internal::SourceText::Purpose);
  }

  /// For structured bindings: the offset, the data or the timestamp.
  template <std::size_t Index>
  constexpr auto &get() noexcept {
    return std::get<Index>(std::tie(offset, data, timestamp));
  }
  /// For structured bindings: the offset, the data or the timestamp.
  template <std::size_t Index>
  constexpr const auto &get() const noexcept {
    return std::get<Index>(std::tie(offset, data, timestamp));
  }
};

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite

/// @cond
// Structured bindings leave out the member for the attributes.
template <>
struct std::tuple_size<kimberlite::Event> : std::integral_constant<std::size_t, 3> {};

template <std::size_t Index>
struct std::tuple_element<Index, kimberlite::Event> {
  using type = std::remove_reference_t<decltype(std::declval<kimberlite::Event &>().get<Index>())>;
};
/// @endcond
