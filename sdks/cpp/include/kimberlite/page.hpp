#pragma once

#include <kimberlite-ffi.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <exception>
#include <iterator>
#include <memory>
#include <string>

#include "attribute_columns.hpp"
#include "bytes.hpp"
#include "error.hpp"
#include "event.hpp"
#include "receipt.hpp"
#include "types.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {

namespace internal {

/// Frees an object of the library with the function for its type.
template <auto Free>
struct Freed {
  template <typename T>
  void operator()(T *object) const noexcept {
    Free(object);
  }
};

inline Timestamp time_of(std::uint64_t nanoseconds) {
  return Timestamp(std::chrono::nanoseconds(static_cast<std::int64_t>(nanoseconds)));
}

}  // namespace internal

/// Events that were read together, in order, in the library's memory, without copying them. The
/// page owns that memory, and may outlive the client.
class Page {
 public:
  /// Takes ownership of a page of the library.
  explicit Page(KmbPage *page) noexcept
      : page_(page, internal::Freed<kmb_page_free>()), columns_(internal::PageColumns::of(page)) {}

  /// Iterates over the events.
  class Iterator {
   public:
    /// Several iterations are possible.
    using iterator_category = std::input_iterator_tag;
    /// An event.
    using value_type = Event;
    /// A number of events.
    using difference_type = std::ptrdiff_t;
    /// There are no pointers: events are created on access.
    using pointer = void;
    /// An event, by value.
    using reference = Event;

    /// Creates an empty iterator.
    Iterator() noexcept = default;
    /// Creates an iterator at an index of a page.
    Iterator(const Page *page, std::size_t index) noexcept : page_(page), index_(index) {}
    /// The event.
    Event operator*() const noexcept { return (*page_)[index_]; }
    /// Advances to the next item.
    Iterator &operator++() noexcept {
      ++index_;
      return *this;
    }
    /// Advances to the next item.
    Iterator operator++(int) noexcept {
      const Iterator old = *this;
      ++index_;
      return old;
    }
    /// Whether both are at the same position.
    friend bool operator==(Iterator left, Iterator right) noexcept {
      return left.index_ == right.index_;
    }

   private:
    const Page *page_ = nullptr;
    std::size_t index_ = 0;
  };

  /// The number of events.
  std::size_t size() const noexcept {
    receipt_.confirm();
    return page_ ? page_->count - skipped_ : 0;
  }
  /// Whether it is empty.
  bool empty() const noexcept { return size() == 0; }
  /// Returns the event at an index below `size()`. Any other index throws InvalidArgumentError, or
  /// ends a program without exceptions.
  Event operator[](std::size_t index) const {
    if (index >= size()) {
      missing(index);
    }
    const std::size_t at = skipped_ + index;
    const std::uint32_t length = page_->lens[at];
    return {offset_at(at),
            {page_->data + (page_->ends[at] - length), length},
            internal::time_of(page_->timestamps[at]),
            {columns_.get(), at}};
  }
  /// The first event.
  Iterator begin() const noexcept { return {this, 0}; }
  /// The position after the last event.
  Iterator end() const noexcept { return {this, size()}; }

  /// The offset of the first event. Those of a filter or a follower have gaps: ask each event.
  Offset first_offset() const noexcept { return empty() ? resume_offset() : offset_at(skipped_); }
  /// Where the next read continues: pass it as `from_offset`, or as `before_offset` when reading
  /// backwards. A subscription to all streams has a `place()` instead.
  Offset resume_offset() const noexcept { return page_ ? page_->next_offset : 0; }
  /// The stream's next offset at the time of the read.
  Offset stream_end_offset() const noexcept { return page_ ? page_->end_offset : 0; }
  /// The position that the page reflects. For a subscription, that of the last event, or 0 if the
  /// events have no origins.
  Position position() const noexcept { return page_ ? page_->position : 0; }

  /// The data of all events, concatenated.
  ByteView data() const noexcept {
    receipt_.confirm();
    if (!page_) {
      return {};
    }
    const std::size_t start = skipped_ == 0 ? 0 : page_->ends[skipped_ - 1];
    return {page_->data + start, page_->data_len - start};
  }
  /// The length of each event, `size()` of them.
  const std::uint32_t *lengths() const noexcept {
    receipt_.confirm();
    return page_ ? page_->lens + skipped_ : nullptr;
  }

  /// Removes the first events, at most all.
  void drop_front(std::size_t count) noexcept { skipped_ += (std::min)(count, size()); }

  /// The page for functions of the C ABI, such as `kmb_page_arrow`; this object still owns it.
  const KmbPage *get() const noexcept {
    receipt_.confirm();
    return page_.get();
  }

 private:
  friend class internal::Buffer<Page>;

  /// Shares the memory of another page, without its first events.
  Page(const Page &other, std::size_t skip) noexcept
      : page_(other.page_), columns_(other.columns_), skipped_(other.skipped_ + skip) {}

  Offset offset_at(std::size_t at) const noexcept {
    const bool has_gaps = columns_ != nullptr && columns_->origins.count != 0;
    return has_gaps ? columns_->origins.offsets[at] : page_->first_offset + at;
  }

  [[noreturn]] void missing(std::size_t index) const {
#if KIMBERLITE_EXCEPTIONS
    raise({ErrorCode::InvalidArgument, "the page has " + std::to_string(size()) +
                                           " events, but the index is " + std::to_string(index)});
#else
    static_cast<void>(index);
    std::terminate();
#endif
  }

  std::shared_ptr<KmbPage> page_;
  std::shared_ptr<const internal::PageColumns> columns_;
  std::size_t skipped_ = 0;
  internal::Receipt receipt_;
};

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
