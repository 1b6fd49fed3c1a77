#pragma once

#include <kimberlite-ffi.h>

#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <utility>

#include "buffer.hpp"
#include "page.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {
namespace internal {

/// The buffer of a subscription. docs/SDK.md has the contract that it implements.
class SubscriptionBuffer final : public Buffer<Page> {
 public:
  SubscriptionBuffer(KmbSubscription *subscription, ClosedFlag client_closed,
                     StateCallback on_state)
      : Buffer(std::move(client_closed), std::move(on_state)), handle(subscription) {
    make_concurrent();
  }

  SubscriptionState state() const {
    const auto guard = lock();
    return is_closed()          ? SubscriptionState::Closed
           : front() != nullptr ? state_
                                : state_when_empty_;
  }

  bool at_transaction_end() const {
    const auto guard = lock();
    const Slot *slot = front();
    if (slot == nullptr || slot->index == 0) {
      return true;
    }
    const Event last = (*slot->batch)[slot->index - 1];
    const Event coming = (*slot->batch)[slot->index];
    return last.position() ? last.position() != coming.position()
                           : last.timestamp != coming.timestamp;
  }

  Result<Place> place() const {
    const auto guard = lock();
    KmbPlace raw{};
    KmbDetail *detail = nullptr;
    if (const KmbError error = kmb_subscription_place(handle, &raw, &detail); error != KMB_OK) {
      return Error::take(error, detail);
    }
    Place found{raw.position, StreamId{raw.stream_id}, raw.offset};
    // The library counts the events in the buffer and in unread futures as delivered.
    if (const std::optional<Slot> slot = first_undelivered()) {
      const unsigned begun = slot->index == 0 ? 0 : 1;
      const Event event = (*slot->batch)[slot->index - begun];
      found = event.place_after().value_or(found);
      found.offset = event.offset + begun;
    }
    return found;
  }

  /// The lease may be lost after a failed commit, so the next event needs a new check.
  void commit_failed() {
    const auto guard = lock();
    valid_until_ = (Clock::time_point::min)();
  }

  std::shared_ptr<Operation> start(Queue &queue, const Step &step,
                                   std::chrono::milliseconds timeout) override {
    return queue.start<void>(nullptr, [&](KmbQueue *raw, auto... end) {
      return kmb_submit_subscription_wait(handle, raw, step.ticket, milliseconds(timeout), end...);
    });
  }

  void abandon(const Operation &operation) noexcept override { operation.request_cancel(); }

  KmbSubscription *const handle;

 private:
  using Clock = std::chrono::steady_clock;

  Result<Step> refill() override {
    const bool is_buffered = front() != nullptr;
    if (is_buffered && (!valid_until_ || Clock::now() < *valid_until_)) {
      return Step{Step::Take};
    }
    valid_until_ = Clock::now();
    KmbDelivery delivery{};
    KmbPage *page = nullptr;
    KmbDetail *detail = nullptr;
    const KmbError error = kmb_subscription_poll(handle, is_buffered ? KMB_POLL_BUFFERED : 0U,
                                                 &delivery, &page, &detail);
    if (error != KMB_OK) {
      state_ = state_when_empty_ = SubscriptionState::Closed;
      return Error::take(error, detail);
    }
    if (delivery.valid_ms == KMB_FOREVER) {
      valid_until_.reset();
    } else {
      *valid_until_ += std::chrono::milliseconds(delivery.valid_ms);
    }
    const auto reported = static_cast<SubscriptionState>(delivery.state);
    if (delivery.action == KMB_DELIVERY_STATE) {
      state_ = reported;
      state_when_empty_ = is_buffered ? state_when_empty_ : reported;
      return Step{Step::Report, delivery.ticket, reported};
    }
    if (delivery.action == KMB_DELIVERY_PAGE) {
      push(Page(page));
      state_ = std::exchange(state_when_empty_, reported);
    }
    if (delivery.action == KMB_DELIVERY_WAIT && reported == SubscriptionState::Closed) {
      return Step{Step::End};
    }
    return Step{delivery.action == KMB_DELIVERY_WAIT ? Step::Wait : Step::Take, delivery.ticket};
  }

  Result<void> block(const Step &step, std::chrono::milliseconds timeout) override {
    KmbDetail *detail = nullptr;
    const KmbError error =
        kmb_subscription_wait(handle, step.ticket, milliseconds(timeout), &detail);
    return error == KMB_OK ? Result<void>() : Result<void>(Error::take(error, detail));
  }

  void close_handle() noexcept override {
    static_cast<void>(kmb_subscription_close(handle, nullptr));
  }

  SubscriptionState state_ = SubscriptionState::CatchingUp;
  SubscriptionState state_when_empty_ = SubscriptionState::CatchingUp;
  /// Until when buffered events may be delivered without checking the lease; empty without one.
  std::optional<Clock::time_point> valid_until_;
};

}  // namespace internal
}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
