#pragma once

#include <kimberlite-ffi.h>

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

namespace internal {

/// Calls a handler. Returns the name of its failure, or null for success.
template <typename Handler>
const char *failure_of(Handler &handler, const Event &event) {
  using Outcome = decltype(handler(event));
  // An error number or a std::error_code converts to true when it reports a failure.
  static_assert(std::is_void_v<Outcome> || std::is_same_v<Outcome, bool>,
                "a handler must return void or bool");
#if KIMBERLITE_EXCEPTIONS
  try {
#endif
    if constexpr (std::is_void_v<Outcome>) {
      handler(event);
      return nullptr;
    } else {
      return handler(event) ? nullptr : "false";
    }
#if KIMBERLITE_EXCEPTIONS
  } catch ([[maybe_unused]] const std::exception &error) {
#if defined(__cpp_rtti) || defined(_CPPRTTI)
    return typeid(error).name();
#else
    return "std::exception";
#endif
  }
#endif
}

}  // namespace internal

/// A member of a worker group, created by `worker`. Destroying it leaves the group.
template <typename Failures>
class BasicWorker {
 public:
  /// Takes ownership of a worker of the library.
  explicit BasicWorker(KmbSubscription *worker, internal::ClosedFlag client_closed = nullptr,
                       StateCallback on_state = nullptr)
      : events_(worker, std::move(client_closed), std::move(on_state)) {}

  /// Calls `handler(const Event &)` with this worker's share of the events: one at a time, at least
  /// once, and in order per subject. If it returns false or throws a `std::exception`, the event is
  /// retried and then, with `max_attempts`, parked. With `removal_notices`, it also gets events of
  /// the type `system_event_type::removal`, which `parse_removal_notice` decodes.
  ///
  /// It commits and returns after `stop`, or when the client is closed. Call it only once.
  template <typename Handler>
  typename Failures::template Returned<void> consume(Handler &&handler) {
    Result<void> result = run(handler);
    if (result || result.error().code() == ErrorCode::Closed) {
      result = leave();
    }
    return Failures::give(result || result.error().code() == ErrorCode::Closed ? Result<void>()
                                                                               : result);
  }

  /// Makes `consume` return after the current event. Any thread may call it, also in the handler.
  void stop() {
    if (!control_) {
      return;
    }
    const std::lock_guard guard(control_->mutex);
    control_->is_stopped = true;
    if (!control_->is_handling) {
      // This ends the wait in `consume`, which reports any error.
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

  template <typename Handler>
  Result<void> run(Handler &handler) {
    do {
      const Result<std::optional<Page>> next = events_.next();
      if (!next) {
        return next.error();
      }
      const std::optional<Page> &page = *next;
      if (!page || !set_handling(true)) {
        break;
      }
      const char *failure = internal::failure_of(handler, (*page)[0]);
      KmbDetail *detail = nullptr;
      const KmbError error = kmb_subscription_settle(
          events_.get(), failure, failure == nullptr ? 0 : std::strlen(failure), &detail);
      if (error != KMB_OK) {
        return Error::take(error, detail);
      }
    } while (set_handling(false));
    return {};
  }

  Result<void> leave() {
    KmbDetail *detail = nullptr;
    const KmbError error = kmb_subscription_leave(events_.get(), nullptr, &detail);
    return error == KMB_OK ? Result<void>() : Result<void>(Error::take(error, detail));
  }

  BasicSubscription<Returns> events_;
  std::unique_ptr<Control> control_ = std::make_unique<Control>();
};

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
