#pragma once

#include <cstdint>
#include <initializer_list>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>

#include "types.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {

/// The stream of an administrative call: its id or its name. Both convert implicitly, so that each
/// call is one function, and `&Client::verify` is not ambiguous.
class StreamRef {
 public:
  /// The id 0, which no stream has.
  StreamRef() = default;

  /// Selects a stream by its id.
  template <typename Id>
    requires std::is_convertible_v<Id, StreamId>
  StreamRef(Id &&stream) : id_(to_id(std::forward<Id>(stream))) {}

  /// Selects a stream by its number in braces, such as `{7}`.
  StreamRef(std::initializer_list<std::uint64_t> number)
      : id_{number.size() == 1 ? *number.begin() : 0} {}

  /// Selects a stream by its name.
  template <typename Name>
    requires(std::is_convertible_v<const Name &, std::string_view> &&
             !std::is_convertible_v<const Name &, StreamId>)
  StreamRef(const Name &stream) : name_(std::string_view(stream)) {}

  /// The id; 0 if there is a name.
  StreamId id() const noexcept { return id_; }

  /// The name, if the stream is given by it.
  const std::optional<std::string> &name() const noexcept { return name_; }

 private:
  static StreamId to_id(StreamId stream) noexcept { return stream; }

  StreamId id_;
  std::optional<std::string> name_;
};

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
