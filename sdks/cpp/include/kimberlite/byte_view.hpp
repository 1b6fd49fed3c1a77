#pragma once

#include <cstddef>
#include <cstdint>
#include <iterator>
#include <ostream>
#include <string>
#include <string_view>
#include <type_traits>
#include <vector>

#include "mode.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {

namespace internal {

template <typename T>
concept is_text = std::is_convertible_v<const T &, std::string_view>;

/// Whether a type is a contiguous sequence of bytes, such as std::vector<std::byte>.
template <typename T>
concept is_bytes = !is_text<T> && requires(const T &bytes) {
  std::size(bytes);
  requires sizeof(*std::data(bytes)) == 1;
};

}  // namespace internal

/// A view of bytes, valid as long as their owner. It can be created from any text and any
/// contiguous sequence of bytes. A `const char *` ends at its first NUL.
class ByteView {
 public:
  /// Creates an empty view.
  constexpr ByteView() noexcept = default;

  /// Creates a view of the bytes at an address, which may be null if the size is 0.
  ByteView(const void *data, std::size_t size) noexcept
      : data_(static_cast<const std::uint8_t *>(data)), size_(size) {}

  /// A null pointer is not text.
  ByteView(std::nullptr_t) = delete;

  /// Creates a view of the bytes of a text.
  template <internal::is_text Text>
  ByteView(const Text &text) noexcept : ByteView(std::string_view(text)) {}

  /// Creates a view of the bytes of a text.
  ByteView(std::string_view text) noexcept : ByteView(text.data(), text.size()) {}

  /// Creates a view of the bytes of a container, an array or a span.
  template <internal::is_bytes Bytes>
  ByteView(const Bytes &bytes) noexcept : ByteView(std::data(bytes), std::size(bytes)) {}

  /// The address of the bytes.
  const std::uint8_t *data() const noexcept { return data_; }
  /// The number of bytes.
  std::size_t size() const noexcept { return size_; }
  /// Whether it is empty.
  bool empty() const noexcept { return size_ == 0; }
  /// The first byte.
  const std::uint8_t *begin() const noexcept { return data_; }
  /// The position after the last.
  const std::uint8_t *end() const noexcept { return data_ + size_; }

  /// The same bytes as text, without copying them.
  std::string_view text() const noexcept { return {reinterpret_cast<const char *>(data_), size_}; }

  /// Copies the bytes to a string.
  std::string string() const { return std::string(text()); }

  /// Copies the bytes.
  std::vector<std::uint8_t> copy() const { return {begin(), end()}; }

  /// Whether the bytes are equal.
  friend bool operator==(ByteView left, ByteView right) noexcept {
    return left.text() == right.text();
  }

  /// Prints them as text.
  friend std::ostream &operator<<(std::ostream &out, ByteView bytes) { return out << bytes.text(); }

 private:
  const std::uint8_t *data_ = nullptr;
  std::size_t size_ = 0;
};

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
