#pragma once

#include <kimberlite-ffi.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <utility>

#include "call_options.hpp"
#include "client_handle.hpp"
#include "error.hpp"
#include "filter.hpp"
#include "operation.hpp"
#include "queue.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {
namespace internal {

/// What a consumer does next.
struct Step {
  enum Kind : std::uint8_t { Take, Wait, Report, End };

  Kind kind;
  /// What to wait for, if the source is a subscription.
  std::uint64_t ticket = 0;
  SubscriptionState state = SubscriptionState::CatchingUp;
};

/// The events or rows that have arrived from a source, shared by all of its loops and calls. An
/// item leaves only when it is handed to the program, so a wait can be cancelled or abandoned.
template <typename Batch>
class Buffer : public std::enable_shared_from_this<Buffer<Batch>> {
 public:
  /// A batch and an index in it.
  struct Slot {
    std::shared_ptr<const Batch> batch;
    std::size_t index = 0;
  };

  explicit Buffer(ClosedFlag client_closed, StateCallback on_state = nullptr)
      : client_closed_(std::move(client_closed)), on_state_(std::move(on_state)) {}
  Buffer(const Buffer &) = delete;
  Buffer &operator=(const Buffer &) = delete;
  virtual ~Buffer() = default;

  /// Turns locking on. A loop over a reader or cursor that has only one thread saves the cost.
  void make_concurrent() noexcept { is_concurrent_ = true; }

  /// The lock is recursive because an abandoned future gives its batch back while it is delivered.
  std::unique_lock<std::recursive_mutex> lock() const {
    return is_concurrent_ ? std::unique_lock(mutex_) : std::unique_lock(mutex_, std::defer_lock);
  }

  /// Calls `take` under the lock if an item may be delivered. It never waits for events.
  template <typename Take>
  Result<Step> poll(Take take) {
    const auto guard = lock();
    if (is_closed()) {
      return Error(ErrorCode::Closed,
                   is_closed_ ? "the subscription or cursor is closed" : "the client is closed");
    }
    Result<Step> step = refill();
    if (step && step->kind == Step::Take) {
      take();
    }
    return step;
  }

  /// Like `poll`, but waits. Returns false at the end, or after the timeout.
  template <typename Take>
  Result<bool> next(std::chrono::milliseconds timeout, Take take) {
    const Countdown countdown(timeout);
    for (;;) {
      const Result<Step> step = poll(take);
      if (!step) {
        return step.error();
      }
      if (step->kind == Step::Report) {
        report(*step);
      } else if (step->kind != Step::Wait || countdown.is_over()) {
        return step->kind == Step::Take;
      } else if (const Result<void> waited = block(*step, wait_time(countdown)); !waited) {
        return waited.error();
      }
    }
  }

  void report(const Step &step) const {
    if (on_state_) {
      on_state_(step.state);
    }
  }

  /// The library cannot wake a waiter when a future gives a batch back, so waits are short while
  /// one might.
  std::chrono::milliseconds wait_time(const Countdown &countdown) const {
    constexpr std::chrono::milliseconds slice(10);
    const auto guard = lock();
    const bool may_change = first_undelivered().has_value();
    return (std::min)(may_change ? slice : forever, countdown.left());
  }

  /// Takes one item, which stays valid as long as the slot. The caller holds the lock.
  void take_item(Slot &taken) {
    Slot &first = slots_.begin()->second;
    last_item_ = {slots_.begin()->first, first.index};
    if (taken.batch != first.batch || last_ != first.batch) {
      taken.batch = last_ = first.batch;
    }
    taken.index = first.index++;
    if (first.index == first.batch->size()) {
      slots_.erase(slots_.begin());
    }
  }

  /// Undoes `take_item`, unless something else has been taken since.
  void return_item(const Slot &taken) {
    const auto guard = lock();
    if (last_item_ && last_ == taken.batch && last_item_->second == taken.index) {
      slots_.insert_or_assign(last_item_->first, taken);
      last_item_.reset();
    }
  }

  /// Takes the rest of the first batch. The caller holds the lock.
  void take_batch(std::optional<Batch> &taken, bool is_future = false) {
    const auto first = *slots_.begin();
    last_item_.reset();
    taken = Batch(*first.second.batch, first.second.index);
    if (is_future) {
      // The receipt owns the loan, and drops it when the batch is read.
      auto loan = std::make_shared<const Slot>(first.second);
      for (auto lent = lent_.begin(); lent != lent_.end();) {
        lent = lent->second.expired() ? lent_.erase(lent) : std::next(lent);
      }
      lent_[first.first] = loan;
      taken->receipt_.request([self = this->shared_from_this(), number = first.first, loan] {
        const auto guard = self->lock();
        self->lent_.erase(number);
        self->slots_.emplace(number, *loan);
      });
    }
    slots_.erase(slots_.begin());
  }

  void close() noexcept {
    const auto guard = lock();
    is_closed_ = true;
    close_handle();
  }

  /// Starts the asynchronous form of `block`; null if there is nothing to wait for.
  virtual std::shared_ptr<Operation> start(Queue &queue, const Step &step,
                                           std::chrono::milliseconds timeout) = 0;
  /// Called when the consumer that started an operation is gone.
  virtual void abandon(const Operation & /*operation*/) noexcept {}

 protected:
  bool is_closed() const noexcept { return is_closed_ || (client_closed_ && *client_closed_); }

  /// The next item; null if the buffer is empty.
  const Slot *front() const noexcept { return slots_.empty() ? nullptr : &slots_.begin()->second; }

  /// The first item in the buffer or in an unread future. The caller holds the lock.
  std::optional<Slot> first_undelivered() const {
    for (const auto &[number, lent] : lent_) {
      const auto slot = lent.lock();
      if (slot && (slots_.empty() || number < slots_.begin()->first)) {
        return *slot;
      }
    }
    return slots_.empty() ? std::nullopt : std::optional(slots_.begin()->second);
  }

  void push(Batch batch) {
    if (!batch.empty()) {
      slots_.emplace(++pushed_, Slot{std::make_shared<const Batch>(std::move(batch))});
    }
  }

 private:
  /// Adds what has arrived, under the lock.
  virtual Result<Step> refill() = 0;
  /// Waits until `refill` may have news.
  virtual Result<void> block(const Step &step, std::chrono::milliseconds timeout) = 0;
  virtual void close_handle() noexcept = 0;

  const ClosedFlag client_closed_;
  const StateCallback on_state_;
  std::atomic<bool> is_concurrent_{false};
  mutable std::recursive_mutex mutex_;
  bool is_closed_ = false;
  /// In order of arrival. There are several only if a future has given one back.
  std::map<std::uint64_t, Slot> slots_;
  /// The batches in futures, by their numbers in `slots_`. Those that were read have expired.
  std::map<std::uint64_t, std::weak_ptr<const Slot>> lent_;
  std::uint64_t pushed_ = 0;
  /// Keeps a loop's last item valid after the loop.
  std::shared_ptr<const Batch> last_;
  /// The number of `last_` in `slots_` and the index of its item, if that was the last thing taken.
  std::optional<std::pair<std::uint64_t, std::size_t>> last_item_;
};

/// The buffer of a page reader or a cursor. Its requests consume, so only one runs at a time, and
/// its result belongs to the buffer instead of the call that started it.
template <typename Batch, typename Raw, typename Handle>
class FetchBuffer final : public Buffer<Batch> {
 public:
  /// The library's functions for this kind of handle.
  struct Functions {
    KmbError (*next)(Handle *, Raw **, KmbDetail **);
    KmbError (*submit_next)(Handle *, KmbQueue *, std::uint64_t, std::uint64_t *, KmbDetail **);
    KmbError (*close)(Handle *, KmbDetail **);
  };

  FetchBuffer(Handle *source, Functions functions, ClosedFlag client_closed)
      : Buffer<Batch>(std::move(client_closed)), handle(source), functions_(functions) {}

  std::shared_ptr<Operation> start(Queue &queue, const Step & /*step*/,
                                   std::chrono::milliseconds /*timeout*/) override {
    const auto guard = this->lock();
    if (!request_ && this->front() == nullptr) {
      request_ = queue.start<std::optional<Batch>>(
          [](KmbCompletion &completion) { return owned(taken<Raw>(completion)); },
          [this](auto... arguments) { return functions_.submit_next(handle, arguments...); });
    }
    return request_;
  }

  Handle *const handle;

 private:
  static std::optional<Batch> owned(Raw *raw) {
    return raw == nullptr ? std::nullopt : std::optional(Batch(raw));
  }

  void received(std::optional<Batch> batch) {
    has_ended_ = !batch;
    if (batch) {
      this->push(*std::move(batch));
    }
  }

  Result<Step> refill() override {
    if (this->front() == nullptr && request_ && request_->is_done()) {
      Result<std::optional<Batch>> result = std::exchange(request_, nullptr)->take();
      if (result) {
        received(*std::move(result));
      } else if (result.error().code() != ErrorCode::Cancelled) {
        return result.error();
      }
    }
    return Step{this->front() != nullptr ? Step::Take : has_ended_ ? Step::End : Step::Wait};
  }

  Result<void> block(const Step & /*step*/, std::chrono::milliseconds timeout) override {
    auto guard = this->lock();
    if (const std::shared_ptr<Operation> request = request_) {
      guard.unlock();
      wait_for(*request, Countdown(timeout));
      return {};
    }
    Raw *raw = nullptr;
    KmbDetail *detail = nullptr;
    if (const KmbError error = functions_.next(handle, &raw, &detail); error != KMB_OK) {
      return Error::take(error, detail);
    }
    received(owned(raw));
    return {};
  }

  void close_handle() noexcept override { static_cast<void>(functions_.close(handle, nullptr)); }

  const Functions functions_;
  std::shared_ptr<Pending<std::optional<Batch>>> request_;
  bool has_ended_ = false;
};

}  // namespace internal
}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
