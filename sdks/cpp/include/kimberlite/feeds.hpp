#pragma once

#include <kimberlite-ffi.h>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "buffer.hpp"
#include "call_options.hpp"
#include "error.hpp"
#include "page.hpp"
#include "rows.hpp"
#include "subscription_buffer.hpp"
#include "types.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {

namespace internal {

using ReaderBuffer = FetchBuffer<Page, KmbPage, KmbReader>;
using CursorBuffer = FetchBuffer<QueryResult, KmbQueryResult, KmbCursor>;

/// The current item of an iterator and its copies.
template <typename Batch>
struct HeldItem {
  explicit HeldItem(std::weak_ptr<Buffer<Batch>> from) noexcept : source(std::move(from)) {}
  HeldItem(const HeldItem &) = delete;
  HeldItem &operator=(const HeldItem &) = delete;
  ~HeldItem() {
    if (const auto buffer = source.lock(); buffer && is_unseen) {
      buffer->return_item(slot);
    }
  }

  std::weak_ptr<Buffer<Batch>> source;
  typename Buffer<Batch>::Slot slot;
  bool is_unseen = false;
};

inline Error moved_from() { return {ErrorCode::NullPointer, "the object was moved from"}; }

}  // namespace internal

class AsyncClient;

/// A range for loops: the items of successive batches. After a loop that was left early, the next
/// loop or `next()` continues at the same point.
///
/// Errors in a loop are thrown; with a TryClient, the loop ends instead, and `error()` returns the
/// error.
template <typename Failures, typename Source, typename Batch>
class Feed {
 public:
  /// The item in a loop. It is valid until the next iteration.
  using Item = decltype(std::declval<const Batch &>()[0]);

  /// It can be moved.
  Feed(Feed &&) noexcept = default;
  /// Closes this object first.
  Feed &operator=(Feed &&other) noexcept {
    Feed moved(std::move(other));
    buffer_.swap(moved.buffer_);
    error_.swap(moved.error_);
    return *this;
  }
  /// Closes the source, and ends the calls that wait for it.
  ~Feed() {
    if (buffer_) {
      buffer_->close();
    }
  }

  /// Iterates over the items, once. Creating or advancing an iterator consumes an item. If it is
  /// advanced and then destroyed without being read or compared, as by `std::views::take`, the item
  /// is returned, provided that no other consumer has moved past it.
  class Iterator {
   public:
    /// Each item can be read only once.
    using iterator_category = std::input_iterator_tag;
    /// An item.
    using value_type = Item;
    /// A number of items.
    using difference_type = std::ptrdiff_t;
    /// There are no pointers: items are created on access.
    using pointer = void;
    /// An item, by value.
    using reference = Item;

    /// Creates an iterator after the last item.
    Iterator() noexcept = default;
    /// Creates an iterator at the next item, or after the last one if there is no feed.
    explicit Iterator(Feed *feed) {
      if (feed != nullptr) {
        held_ = std::make_shared<Held>(feed->buffer_);
        feed_ = feed->advance(held_->slot) ? feed : nullptr;
      }
    }
    /// The item.
    Item operator*() const noexcept {
      observe();
      return (*held_->slot.batch)[held_->slot.index];
    }
    /// Advances to the next item, waiting for it if necessary.
    Iterator &operator++() {
      if (observe() != nullptr && feed_->advance(held_->slot)) {
        held_->is_unseen = true;
      } else {
        feed_ = nullptr;
      }
      return *this;
    }
    /// Advances to the next item.
    void operator++(int) { ++*this; }
    /// Whether both are at the end.
    friend bool operator==(const Iterator &left, const Iterator &right) noexcept {
      return left.observe() == right.observe();
    }

   private:
    using Held = internal::HeldItem<Batch>;

    Feed *observe() const noexcept {
      if (held_) {
        held_->is_unseen = false;
      }
      return feed_;
    }

    Feed *feed_ = nullptr;
    std::shared_ptr<Held> held_;
  };

  /// The next item.
  Iterator begin() {
    set_error(std::nullopt);
    return Iterator(this);
  }
  /// The position after the last.
  Iterator end() { return Iterator(nullptr); }

  /// The error that ended the last loop early, if there was one.
  const std::optional<Error> &error() const noexcept { return error_; }

 protected:
  friend class AsyncClient;

  /// Takes ownership of a source.
  explicit Feed(std::shared_ptr<Source> source) noexcept : buffer_(std::move(source)) {}

  /// The source and what has arrived from it; null after a move.
  const std::shared_ptr<Source> &buffer() const noexcept { return buffer_; }

  /// The source's handle in the library; null after a move.
  auto *handle() const noexcept { return buffer_ ? buffer_->handle : nullptr; }

  /// Returns the rest of the current batch or the next one; nothing at the end or after the
  /// timeout.
  Result<std::optional<Batch>> next_batch(std::chrono::milliseconds timeout) {
    std::optional<Batch> batch;
    const Result<bool> found = buffer_ ? buffer_->next(timeout, [&] { buffer_->take_batch(batch); })
                                       : internal::moved_from();
    if (!found) {
      return found.error();
    }
    return batch;
  }

 private:
  bool advance(typename Source::Slot &slot) {
    const Result<bool> found = buffer_ ? buffer_->next(forever, [&] { buffer_->take_item(slot); })
                                       : internal::moved_from();
    if (!found) {
      set_error(found.error());
      static_cast<void>(Failures::give(Result<void>(found.error())));
    }
    return found && *found;
  }

  void set_error(std::optional<Error> failure) {
    const auto guard = buffer_ ? buffer_->lock() : decltype(buffer_->lock())();
    error_ = std::move(failure);
  }

  std::shared_ptr<Source> buffer_;
  std::optional<Error> error_;
};

/// The events of a stream up to its end, read page by page. Created by `events`.
template <typename Failures>
class BasicEvents : public Feed<Failures, internal::ReaderBuffer, Page> {
 public:
  /// Takes ownership of a reader of the library.
  explicit BasicEvents(KmbReader *reader, internal::ClosedFlag client_closed = nullptr)
      : BasicEvents::Feed(std::make_shared<internal::ReaderBuffer>(
            reader,
            internal::ReaderBuffer::Functions{kmb_reader_next, kmb_submit_reader_next,
                                              kmb_reader_close},
            std::move(client_closed))) {}

  /// Returns the next page, or nothing at the end.
  typename Failures::template Returned<std::optional<Page>> next() {
    return Failures::give(this->next_batch(forever));
  }

  /// The reader for functions of the C ABI, such as `kmb_reader_arrow`; this object still owns it.
  KmbReader *get() const noexcept { return this->handle(); }
};

/// The existing events of one stream (`subscribe`) or all streams (`follow`), followed by each new
/// event as it is committed.
///
/// It survives reconnects, and neither skips nor repeats an event. Threads can share it, except for
/// `error()`, and each event goes to one of them. After a close or a lost lease, loops fail.
template <typename Failures>
class BasicSubscription : public Feed<Failures, internal::SubscriptionBuffer, Page> {
 public:
  /// Takes ownership of a subscription of the library.
  explicit BasicSubscription(KmbSubscription *subscription,
                             internal::ClosedFlag client_closed = nullptr,
                             StateCallback on_state = nullptr)
      : BasicSubscription::Feed(std::make_shared<internal::SubscriptionBuffer>(
            subscription, std::move(client_closed), std::move(on_state))) {}

  /// Returns the next events as soon as there are any, or nothing if none arrive in time. A page
  /// never ends inside a transaction. At the end of a bounded subscription, it returns nothing and
  /// the state is `Closed`.
  typename Failures::template Returned<std::optional<Page>> next(
      std::chrono::milliseconds timeout = forever) {
    return Failures::give(this->next_batch(timeout));
  }

  /// The place after the last delivered event, from which `follow` continues. While a call waits,
  /// it advances past events that the filter excludes. For a single stream, only the offset is
  /// meaningful. After `close` the error is CLOSED.
  typename Failures::template Returned<Place> place() const {
    return Failures::give(this->buffer() ? this->buffer()->place() : internal::moved_from());
  }

  /// Whether the consumer is catching up, has caught up or is disconnected. The state is updated as
  /// events are consumed.
  SubscriptionState state() const {
    return this->buffer() ? this->buffer()->state() : SubscriptionState::Closed;
  }

  /// Whether the last delivered event ended its append or transaction.
  bool at_transaction_end() const {
    return !this->buffer() || this->buffer()->at_transaction_end();
  }

  /// Ends the subscription, from any thread; loops and waiting calls fail with CLOSED. Closing it
  /// again does nothing.
  void close() noexcept {
    if (this->buffer()) {
      this->buffer()->close();
    }
  }

  /// The subscription for functions of the C ABI; this object still owns it.
  KmbSubscription *get() const noexcept { return this->handle(); }
};

/// The rows of a query, read in batches, for results of any size. Created by `query_cursor`.
template <typename Failures>
class BasicCursor : public Feed<Failures, internal::CursorBuffer, QueryResult> {
 public:
  /// Takes ownership of a cursor of the library.
  explicit BasicCursor(KmbCursor *cursor, internal::ClosedFlag client_closed = nullptr)
      : BasicCursor::Feed(std::make_shared<internal::CursorBuffer>(
            cursor,
            internal::CursorBuffer::Functions{kmb_cursor_next, kmb_submit_cursor_next,
                                              kmb_cursor_close},
            std::move(client_closed))) {}

  /// Returns the next rows, or nothing after the last.
  typename Failures::template Returned<std::optional<QueryResult>> next() {
    return Failures::give(this->next_batch(forever));
  }

  /// The columns in order.
  typename Failures::template Returned<std::vector<Column>> columns() const {
    KmbQueryResult *schema = nullptr;
    KmbDetail *detail = nullptr;
    const KmbError error = kmb_cursor_schema(get(), &schema, &detail);
    return Failures::give(error == KMB_OK
                              ? Result<std::vector<Column>>(QueryResult(schema).columns())
                              : Result<std::vector<Column>>(Error::take(error, detail)));
  }

  /// The cursor for functions of the C ABI, such as `kmb_cursor_arrow`; this object still owns it.
  KmbCursor *get() const noexcept { return this->handle(); }
};

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
