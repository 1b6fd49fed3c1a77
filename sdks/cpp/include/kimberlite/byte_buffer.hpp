#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <memory>
#include <utility>

#include "byte_view.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {
namespace internal {

/// Concatenates short values. Compilers do not inline `std::vector::insert`, whose overhead exceeds
/// the time to copy such a value.
class ByteBuffer {
 public:
  ByteBuffer() noexcept = default;
  ByteBuffer(const ByteBuffer &other) { append(other.view()); }
  ByteBuffer(ByteBuffer &&other) noexcept { swap(other); }
  ByteBuffer &operator=(ByteBuffer other) noexcept {
    swap(other);
    return *this;
  }
  ~ByteBuffer() = default;

  ByteView view() const noexcept { return {memory_.get(), size_}; }
  std::size_t size() const noexcept { return size_; }

  /// Keeps the first `size` bytes, and all the memory.
  void truncate(std::size_t size) noexcept { size_ = (std::min)(size, size_); }

  void reserve(std::size_t capacity) {
    if (capacity > capacity_) {
      reallocate(capacity, {});
    }
  }

  /// The bytes may be a part of this buffer.
  void append(ByteView bytes) {
    if (bytes.size() > capacity_ - size_) {
      reallocate((std::max)(size_ + bytes.size(), 2 * capacity_), bytes);
    } else if (!bytes.empty()) {
      std::memmove(memory_.get() + size_, bytes.data(), bytes.size());
      size_ += bytes.size();
    }
  }

 private:
  /// Moves the contents to new memory, and appends `more` before the old memory is freed.
  void reallocate(std::size_t capacity, ByteView more) {
    // std::make_unique would fill the memory with zeros.
    std::unique_ptr<std::uint8_t[]> memory(new std::uint8_t[capacity]);
    std::copy(more.begin(), more.end(), std::copy_n(memory_.get(), size_, memory.get()));
    memory_ = std::move(memory);
    size_ += more.size();
    capacity_ = capacity;
  }

  void swap(ByteBuffer &other) noexcept {
    memory_.swap(other.memory_);
    std::swap(size_, other.size_);
    std::swap(capacity_, other.capacity_);
  }

  std::unique_ptr<std::uint8_t[]> memory_;
  std::size_t size_ = 0;
  std::size_t capacity_ = 0;
};

}  // namespace internal
}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
