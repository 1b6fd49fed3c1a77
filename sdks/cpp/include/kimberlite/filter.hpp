#pragma once

#include <kimberlite-ffi.h>

#include <algorithm>
#include <cstdint>
#include <functional>
#include <initializer_list>
#include <iterator>
#include <limits>
#include <optional>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

#include "attribute_columns.hpp"
#include "error.hpp"
#include "shapes.hpp"
#include "types.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {

// When optimizing, GCC 16 wrongly reports that ~OneOf reads the vector of an empty optional.
#if defined(__GNUC__) && !defined(__clang__)
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wmaybe-uninitialized"
#endif

/// The values that a filter lets pass: a list or a container of them, or any. Calls refuse an empty
/// list, also `{}`, so that one which happens to be empty does not show everything.
template <typename T>
class OneOf {
 public:
  /// Lets every value pass.
  static OneOf any() noexcept { return OneOf(std::nullopt); }

  /// Lets the values of a list pass.
  OneOf(std::initializer_list<T> values) : values_(values) {}

  /// Lets the values of a container pass.
  template <typename Values>
    requires std::is_constructible_v<T, decltype(*std::begin(std::declval<const Values &>()))>
  OneOf(const Values &values) : values_(std::in_place, std::begin(values), std::end(values)) {}

  /// The values; nothing for any.
  const std::optional<std::vector<T>> &values() const noexcept { return values_; }

 private:
  explicit OneOf(std::nullopt_t /*any*/) noexcept {}

  std::optional<std::vector<T>> values_;
};

#if defined(__GNUC__) && !defined(__clang__)
#pragma GCC diagnostic pop
#endif

/// Which events of a stream are wanted: those with one of the types and one of the subjects.
struct Filter {
  /// The types.
  OneOf<std::string> types = OneOf<std::string>::any();
  /// The subjects.
  OneOf<std::string> subjects = OneOf<std::string>::any();
};

/// Called between events, by the call that consumes them, when a subscription catches up, falls
/// behind or disconnects. A blocking call propagates its exceptions; an asynchronous one ignores
/// them.
using StateCallback = std::function<void(SubscriptionState)>;

/// What `follow` and `reader` deliver: the events that pass all tests.
struct FollowOptions {
  /// Where to begin: by default the start; `{position}`, `Place::now()`, or, only for `follow`, any
  /// place. A named reader uses it only when it is new.
  Place from{};
  /// How the names of the streams begin; the case of ASCII letters does not matter. Calls reject an
  /// empty string.
  std::optional<std::string> prefix{};
  /// The classes of the streams.
  OneOf<DataClass> data_classes = OneOf<DataClass>::any();
  /// The types of the events.
  OneOf<std::string> types = OneOf<std::string>::any();
  /// The subjects of the events.
  OneOf<std::string> subjects = OneOf<std::string>::any();
  /// The deadline for opening; a named reader waits this long for another owner to leave.
  Timeout timeout = std::nullopt;
  /// Reports changes of the state.
  StateCallback on_state{};
  // generated: cpp_fields(subscribe_options)
  /// Skips expired events instead of failing with `REMOVED`.
  bool skip_expired = false;
  /// Gives the commit time of the last event that the application processed. Subscribing fails with
  /// `OFFSET_OUT_OF_RANGE` if the database no longer has that history. The zero value means unset.
  Timestamp last_timestamp{};
  /// Starts after the existing events, in place of an offset or a place. An existing named reader
  /// or group resumes as usual.
  bool from_now = false;
  /// Ends a subscription to all streams after the events that exist when it is opened. Loops over
  /// it then end normally.
  bool until_now = false;
  /// Ends it after the events of this position instead, with or without `until_now`; 0 means unset.
  /// A future position is `OFFSET_OUT_OF_RANGE`.
  std::uint64_t until_position = 0;
  /// Also delivers a removal notice, in order with the events, whenever events of the selected
  /// streams are erased or expire.
  bool removal_notices = false;
  /// Lets a named reader or group continue without the passed events of streams or types that its
  /// filter or grants did not include then. By default, it fails with `OFFSET_OUT_OF_RANGE`.
  bool accept_gap = false;
  // /generated
};

namespace internal {

/// A filter as the library takes it.
class PackedFilter {
 public:
  static Result<PackedFilter> of(const std::optional<Filter> &filter) {
    return filter ? of({}, OneOf<DataClass>::any(), filter->types, filter->subjects)
                  : PackedFilter();
  }

  static Result<PackedFilter> of(const FollowOptions &options) {
    return of(options.prefix, options.data_classes, options.types, options.subjects);
  }

  /// Null if there is no filter. The result points into this object.
  const KmbFilter *raw() noexcept {
    raw_.text = text_.data();
    raw_.text_len = text_.size();
    raw_.lens = lengths_.empty() ? nullptr : lengths_.data();
    return is_set_ ? &raw_ : nullptr;
  }

 private:
  static Result<PackedFilter> of(const std::optional<std::string> &prefix,
                                 const OneOf<DataClass> &classes, const OneOf<std::string> &types,
                                 const OneOf<std::string> &subjects) {
    for (const auto &[name, is_refused] :
         {std::pair("prefix", prefix && prefix->empty()),
          std::pair("data_classes", is_empty(classes)), std::pair("types", is_empty(types)),
          std::pair("subjects", is_empty(subjects))}) {
      if (is_refused) {
        return Error(ErrorCode::InvalidArgument,
                     std::string(name) + " is empty; omit it to select all");
      }
    }
    PackedFilter made;
    made.is_set_ = true;
    made.text_ = prefix.value_or("");
    made.raw_.prefix_len = length_of(made.text_);
    made.raw_.type_count = made.add(types);
    made.raw_.subject_count = made.add(subjects);
    // A number without a bit becomes the highest one, which the library refuses as unknown.
    constexpr unsigned highest = std::numeric_limits<std::uint32_t>::digits - 1;
    for (const DataClass data_class : classes.values().value_or(std::vector<DataClass>())) {
      made.raw_.data_classes |= 1U << (std::min)(static_cast<unsigned>(data_class), highest);
    }
    return made;
  }

  template <typename T>
  static bool is_empty(const OneOf<T> &list) noexcept {
    return list.values() && list.values()->empty();
  }

  std::uint32_t add(const OneOf<std::string> &list) {
    if (!list.values()) {
      return 0;
    }
    for (const std::string &value : *list.values()) {
      text_ += value;
      lengths_.push_back(length_of(value));
    }
    return static_cast<std::uint32_t>(list.values()->size());
  }

  bool is_set_ = false;
  KmbFilter raw_{};
  std::string text_;
  std::vector<std::uint32_t> lengths_;
};

}  // namespace internal

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite

/// @cond
// Structured bindings omit the options of later versions.
KIMBERLITE_BINDINGS(FollowOptions, 13, value.from, value.prefix, value.data_classes, value.types,
                    value.subjects, value.timeout, value.on_state, value.skip_expired,
                    value.last_timestamp, value.from_now, value.until_now, value.until_position,
                    value.removal_notices);
/// @endcond
