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

#include "call_options.hpp"
#include "error.hpp"
#include "page.hpp"
#include "rows.hpp"
#include "types.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {

namespace internal {

/// Closes a handle, ignoring errors, because a destructor cannot report them.
template <auto Close>
struct Closed {
  template <typename Handle>
  void operator()(Handle *handle) const noexcept {
    static_cast<void>(Close(handle, nullptr));
  }
};

/// Returns the result of a function, or its error.
template <typename T, typename Raw>
Result<std::optional<T>> maybe(KmbError error, Raw *raw, KmbDetail *detail) {
  if (error != KMB_OK) {
    return Error::take(error, detail);
  }
  return raw == nullptr ? std::optional<T>() : std::optional<T>(T(raw));
}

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

  /// Iterates over the items, once.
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
    explicit Iterator(Feed *feed) : feed_(feed) { ++*this; }
    /// The item.
    Item operator*() const noexcept { return (*feed_->batch_)[feed_->next_ - 1]; }
    /// Advances to the next item, waiting for it if necessary.
    Iterator &operator++() {
      if (feed_ != nullptr && !feed_->advance()) {
        feed_ = nullptr;
      }
      return *this;
    }
    /// Advances to the next item.
    void operator++(int) { ++*this; }
    /// Whether both are at the end.
    friend bool operator==(const Iterator &left, const Iterator &right) noexcept {
      return left.feed_ == right.feed_;
    }
    /// Whether one is not at the end.
    friend bool operator!=(const Iterator &left, const Iterator &right) noexcept {
      return !(left == right);
    }

   private:
    Feed *feed_ = nullptr;
  };

  /// The next item.
  Iterator begin() { return Iterator(this); }
  /// The position after the last.
  Iterator end() { return Iterator(nullptr); }

  /// The error that ended the last loop early, if there was one.
  const std::optional<Error> &error() const noexcept { return error_; }

 protected:
  friend class AsyncClient;

  /// Returns the rest of the current batch after a loop that was left early, or nothing if it has
  /// been read.
  std::optional<Batch> rest() {
    std::optional<Batch> rest = std::exchange(batch_, std::nullopt);
    if (rest) {
      rest->drop_front(std::exchange(next_, 0));
    }
    return rest && !rest->empty() ? std::move(rest) : std::nullopt;
  }

  /// Returns a loop's last item if its batch has further ones.
  std::optional<Item> last_before_rest() const {
    return batch_ && next_ < batch_->size() ? std::optional<Item>((*batch_)[next_ - 1])
                                            : std::nullopt;
  }

 private:
  bool advance() {
    error_.reset();
    while (!batch_ || next_ >= batch_->size()) {
      batch_.reset();
      next_ = 0;
      Result<std::optional<Batch>> fetched = static_cast<Source *>(this)->fetch(forever);
      if (!fetched) {
        error_ = fetched.error();
        static_cast<void>(Failures::give(Result<void>(*error_)));
        return false;
      }
      if (!*fetched) {
        return false;
      }
      batch_ = *std::move(fetched);
    }
    ++next_;
    return true;
  }

  std::optional<Batch> batch_;
  /// The index in the batch after the loop's current item.
  std::size_t next_ = 0;
  std::optional<Error> error_;
};

/// The events of a stream up to its end, read page by page. Created by `events` and
/// `events_filtered`.
template <typename Failures>
class BasicEvents : public Feed<Failures, BasicEvents<Failures>, Page> {
 public:
  /// Takes ownership of a reader of the library.
  explicit BasicEvents(KmbReader *reader) noexcept : reader_(reader) {}

  /// Returns the next page, or nothing at the end.
  typename Failures::template Returned<std::optional<Page>> next() {
    std::optional<Page> rest = this->rest();
    return Failures::give(rest ? Result<std::optional<Page>>(std::move(rest)) : fetch(forever));
  }

  /// The reader for functions of the C ABI, such as `kmb_reader_arrow`; this object still owns it.
  KmbReader *get() const noexcept { return reader_.get(); }

 private:
  friend class Feed<Failures, BasicEvents, Page>;

  Result<std::optional<Page>> fetch(std::chrono::milliseconds /*timeout*/) {
    KmbPage *page = nullptr;
    KmbDetail *detail = nullptr;
    const KmbError error = kmb_reader_next(reader_.get(), &page, &detail);
    return internal::maybe<Page>(error, page, detail);
  }

  std::unique_ptr<KmbReader, internal::Closed<kmb_reader_close>> reader_;
};

/// The events that are there, then each new event as it is committed: those of one stream from
/// `subscribe` and `subscribe_filtered`, and those of many from `follow`.
///
/// It survives reconnects, and neither skips nor repeats an event.
template <typename Failures>
class BasicSubscription : public Feed<Failures, BasicSubscription<Failures>, Page> {
 public:
  /// Takes ownership of a subscription of the library.
  explicit BasicSubscription(KmbSubscription *subscription) noexcept
      : subscription_(subscription) {}

  /// Returns the next events as soon as there are any, or nothing if none arrive in time.
  typename Failures::template Returned<std::optional<Page>> next(
      std::chrono::milliseconds timeout = forever) {
    std::optional<Page> rest = this->rest();
    return Failures::give(rest ? Result<std::optional<Page>>(std::move(rest)) : fetch(timeout));
  }

  /// The place after the last event that a loop or `next` has given, from which `follow` continues.
  /// While a call waits, it moves past events that do not pass the filter. For one stream, only its
  /// offset counts. After `close` the error is CLOSED.
  typename Failures::template Returned<Place> place() const {
    KmbPlace raw{};
    KmbDetail *detail = nullptr;
    const KmbError error = kmb_subscription_place(subscription_.get(), &raw, &detail);
    if (error != KMB_OK) {
      return Failures::give(Result<Place>(Error::take(error, detail)));
    }
    Place found{raw.position, StreamId{raw.stream_id}, raw.offset};
    // The library counts the whole page as given.
    if (const std::optional<Event> last = this->last_before_rest()) {
      found.offset = last->offset + 1;
      found = last->place_after().value_or(found);
    }
    return Failures::give(Result<Place>(found));
  }

  /// Ends the subscription, from any thread; a waiting call fails with CLOSED. Closing it again
  /// does nothing.
  void close() noexcept { static_cast<void>(kmb_subscription_close(subscription_.get(), nullptr)); }

  /// The subscription for functions of the C ABI; this object still owns it.
  KmbSubscription *get() const noexcept { return subscription_.get(); }

 private:
  friend class Feed<Failures, BasicSubscription, Page>;

  Result<std::optional<Page>> fetch(std::chrono::milliseconds timeout) {
    KmbPage *page = nullptr;
    KmbDetail *detail = nullptr;
    const std::uint64_t timeout_ms = internal::milliseconds(timeout);
    const KmbError error = kmb_subscription_next(subscription_.get(), timeout_ms, &page, &detail);
    return internal::maybe<Page>(error, page, detail);
  }

  std::unique_ptr<KmbSubscription, internal::Closed<kmb_subscription_close>> subscription_;
};

/// The rows of a query, read in batches, for results of any size. Created by `query_cursor`.
template <typename Failures>
class BasicCursor : public Feed<Failures, BasicCursor<Failures>, QueryResult> {
 public:
  /// Takes ownership of a cursor of the library.
  explicit BasicCursor(KmbCursor *cursor) noexcept : cursor_(cursor) {}

  /// Returns the next rows, or nothing after the last.
  typename Failures::template Returned<std::optional<QueryResult>> next() {
    std::optional<QueryResult> rest = this->rest();
    return Failures::give(rest ? Result<std::optional<QueryResult>>(std::move(rest))
                               : fetch(forever));
  }

  /// The columns in order.
  typename Failures::template Returned<std::vector<Column>> columns() const {
    KmbQueryResult *schema = nullptr;
    KmbDetail *detail = nullptr;
    const KmbError error = kmb_cursor_schema(cursor_.get(), &schema, &detail);
    return Failures::give(error == KMB_OK
                              ? Result<std::vector<Column>>(QueryResult(schema).columns())
                              : Result<std::vector<Column>>(Error::take(error, detail)));
  }

  /// The cursor for functions of the C ABI, such as `kmb_cursor_arrow`; this object still owns it.
  KmbCursor *get() const noexcept { return cursor_.get(); }

 private:
  friend class Feed<Failures, BasicCursor, QueryResult>;

  Result<std::optional<QueryResult>> fetch(std::chrono::milliseconds /*timeout*/) {
    KmbQueryResult *rows = nullptr;
    KmbDetail *detail = nullptr;
    const KmbError error = kmb_cursor_next(cursor_.get(), &rows, &detail);
    return internal::maybe<QueryResult>(error, rows, detail);
  }

  std::unique_ptr<KmbCursor, internal::Closed<kmb_cursor_close>> cursor_;
};

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
