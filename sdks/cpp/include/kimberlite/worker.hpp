#pragma once

#include <kimberlite-ffi.h>

#include <cstddef>
#include <cstdint>
#include <cstring>
#include <exception>
#include <memory>
#include <mutex>
#include <optional>
#include <type_traits>
#include <typeinfo>
#include <utility>

#include "error.hpp"
#include "event.hpp"
#include "feeds.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {

/// What a handler reports about its event or batch.
enum class HandlerOutcome : std::uint32_t {
  /// The handler succeeded.
  Handled = KMB_HANDLER_HANDLED,
  /// The handler failed, which counts toward `max_attempts`.
  Failed = KMB_HANDLER_FAILED,
  /// Something that the handler needs is unavailable. The event is retried, and the failure does
  /// not count toward `max_attempts`.
  RetryLater = KMB_HANDLER_RETRY_LATER,
  /// No retry can succeed, so the event is parked at once.
  Park = KMB_HANDLER_PARK,
};

namespace internal {

/// The outcome of one call of a handler, and the error type that the group stores for a failure.
struct Settlement {
  HandlerOutcome outcome;
  const char *error_type;
};

inline Settlement settlement_of(bool succeeded) noexcept {
  return {succeeded ? HandlerOutcome::Handled : HandlerOutcome::Failed, "false"};
}

inline Settlement settlement_of(HandlerOutcome outcome) noexcept {
  return {outcome, outcome == HandlerOutcome::RetryLater ? "RetryLater"
                   : outcome == HandlerOutcome::Park     ? "ParkEvent"
                                                         : "Failed"};
}

inline const char *type_name([[maybe_unused]] const std::exception &error) noexcept {
#if defined(__cpp_rtti) || defined(_CPPRTTI)
  return typeid(error).name();
#else
  return "std::exception";
#endif
}

/// The base of the exceptions that report an outcome.
class HandlerSignal : public std::exception {
 public:
  explicit HandlerSignal(HandlerOutcome outcome) noexcept : settlement(settlement_of(outcome)) {}
  HandlerSignal(HandlerOutcome outcome, const std::exception &cause) noexcept
      : settlement{outcome, type_name(cause)} {}

  const char *what() const noexcept override { return settlement.error_type; }

  Settlement settlement;
};

template <typename Handler, typename Argument>
Settlement call_handler(Handler &handler, const Argument &argument) {
  using Outcome = decltype(handler(argument));
  // An error number or a std::error_code converts to true when it reports a failure.
  static_assert(std::is_void_v<Outcome> || std::is_same_v<Outcome, bool> ||
                    std::is_same_v<Outcome, HandlerOutcome>,
                "a handler must return void, bool or HandlerOutcome");
#if KIMBERLITE_EXCEPTIONS
  try {
#endif
    if constexpr (std::is_void_v<Outcome>) {
      handler(argument);
      return settlement_of(true);
    } else {
      return settlement_of(handler(argument));
    }
#if KIMBERLITE_EXCEPTIONS
  } catch (const HandlerSignal &signal) {
    return signal.settlement;
  } catch (const std::exception &error) {
    return {HandlerOutcome::Failed, type_name(error)};
  }
#endif
}

}  // namespace internal

/// A handler throws this to report `HandlerOutcome::RetryLater`.
struct RetryLater : internal::HandlerSignal {
  /// Reports an outage.
  RetryLater() noexcept : HandlerSignal(HandlerOutcome::RetryLater) {}
  /// Reports an outage. The group stores the type of `cause`, but not its message.
  explicit RetryLater(const std::exception &cause) noexcept
      : HandlerSignal(HandlerOutcome::RetryLater, cause) {}
};

/// A handler throws this to report `HandlerOutcome::Park`.
struct ParkEvent : internal::HandlerSignal {
  /// Reports a permanent failure.
  ParkEvent() noexcept : HandlerSignal(HandlerOutcome::Park) {}
  /// Reports a permanent failure. The group stores the type of `cause`, but not its message.
  explicit ParkEvent(const std::exception &cause) noexcept
      : HandlerSignal(HandlerOutcome::Park, cause) {}
};

/// A member of a worker group, created by `worker` or `batch_worker`. Destroying it leaves the
/// group.
template <typename Failures>
class BasicWorker {
 public:
  /// Takes ownership of a worker of the library. `has_batches` says that it has a `batch_size`.
  explicit BasicWorker(KmbSubscription *worker, internal::ClosedFlag client_closed = nullptr,
                       StateCallback on_state = nullptr, bool has_batches = false)
      : events_(worker, std::move(client_closed), std::move(on_state)), has_batches_(has_batches) {}

  /// Calls `handler(const Event &)` with this worker's share of the events: one at a time, at least
  /// once, and in order per subject. The handler returns void, bool or HandlerOutcome. If it
  /// returns false or throws a `std::exception`, the event is retried and then, with
  /// `max_attempts`, parked. It can also throw RetryLater or ParkEvent. It is not interrupted at
  /// `handler_timeout_ms`. With `removal_notices`, it also gets events of the type
  /// `system_event_type::removal`, which `parse_removal_notice` decodes.
  ///
  /// It commits and returns after `stop`, or when the client is closed. Call it only once.
  template <typename Handler>
  typename Failures::template Returned<void> consume(Handler &&handler) {
    if (has_batches_) {
      return reject("a worker with a batch_size requires consume_batches");
    }
    return finish(run([&](const Page &page, std::size_t index) {
      return internal::call_handler(handler, page[index]);
    }));
  }

  /// Like `consume`, but calls `handler(const Page &)` with up to `batch_size` events, and its
  /// outcome applies to all of them. A removal notice is always alone in its page. After a failure,
  /// the batch's events are delivered one by one.
  template <typename Handler>
  typename Failures::template Returned<void> consume_batches(Handler &&handler) {
    if (!has_batches_) {
      return reject("consume_batches requires a batch_size; set one, or join with batch_worker");
    }
    return finish(
        run([&](const Page &page, std::size_t) { return internal::call_handler(handler, page); }));
  }

  /// Makes `consume` or `consume_batches` return after the current call of the handler. Any thread
  /// may call it, also in the handler.
  void stop() {
    if (!control_) {
      return;
    }
    const std::lock_guard guard(control_->mutex);
    control_->is_stopped = true;
    if (!control_->is_handling) {
      // This ends the wait in `consume`, which reports any error.
      report_stop();
      static_cast<void>(kmb_subscription_leave(events_.get(), nullptr, nullptr));
    }
  }

 private:
  struct Control {
    std::mutex mutex;
    bool is_stopped = false;
    bool is_handling = false;
  };

  /// Returns whether the worker continues.
  bool set_handling(bool is_handling) {
    const std::lock_guard guard(control_->mutex);
    control_->is_handling = is_handling;
    return !control_->is_stopped;
  }

  bool is_stopped() const {
    const std::lock_guard guard(control_->mutex);
    return control_->is_stopped;
  }

  static auto reject(const char *detail) {
    return Failures::give(Result<void>(Error(ErrorCode::InvalidArgument, detail)));
  }

  auto finish(Result<void> result) {
    if (result || result.error().code() == ErrorCode::Closed) {
      result = leave();
    }
    return Failures::give(result || result.error().code() == ErrorCode::Closed ? Result<void>()
                                                                               : result);
  }

  template <typename Handle>
  Result<void> run(Handle handle) {
    do {
      const Result<std::optional<Page>> next = events_.next();
      if (!next) {
        return next.error();
      }
      const std::optional<Page> &page = *next;
      if (!page || !set_handling(true)) {
        break;
      }
      if (Result<void> handled = handle_page(*page, handle); !handled) {
        return handled;
      }
    } while (set_handling(false));
    return {};
  }

  /// Handles a batch, or a page's first event and those of its preview that the library delivers.
  template <typename Handle>
  Result<void> handle_page(const Page &page, Handle &handle) {
    std::size_t index = 0;
    do {
      const internal::Settlement settlement = handle(page, index);
      KmbDetail *detail = nullptr;
      KmbError error = kmb_subscription_settle_with(
          events_.get(), static_cast<std::uint32_t>(settlement.outcome), settlement.error_type,
          std::strlen(settlement.error_type), &detail);
      if (error != KMB_OK) {
        return Error::take(error, detail);
      }
      // An event counts as running once the library returns its index, so a stop is checked first.
      if (has_batches_ || is_stopped()) {
        break;
      }
      error = kmb_subscription_next_in_page(events_.get(), &index, &detail);
      if (error != KMB_OK) {
        return Error::take(error, detail);
      }
    } while (index != 0);
    return {};
  }

  /// Keeps an event that the handler has not received from counting as a failed attempt.
  void report_stop() {
    static_cast<void>(
        kmb_subscription_settle_with(events_.get(), KMB_HANDLER_STOPPED, nullptr, 0, nullptr));
  }

  Result<void> leave() {
    report_stop();
    KmbDetail *detail = nullptr;
    const KmbError error = kmb_subscription_leave(events_.get(), nullptr, &detail);
    return error == KMB_OK ? Result<void>() : Result<void>(Error::take(error, detail));
  }

  BasicSubscription<Returns> events_;
  bool has_batches_;
  std::unique_ptr<Control> control_ = std::make_unique<Control>();
};

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
