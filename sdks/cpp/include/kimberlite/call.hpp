#pragma once

#include <chrono>
#include <coroutine>
#include <functional>
#include <memory>
#include <optional>
#include <type_traits>
#include <utility>

#include "call_options.hpp"
#include "error.hpp"
#include "operation.hpp"
#include "queue.hpp"

#if KIMBERLITE_EXCEPTIONS
#include <future>
#endif

/// Always 1: calls can be awaited.
#define KIMBERLITE_COROUTINES 1

namespace kimberlite {
inline namespace KIMBERLITE_MODE {

/// A pending operation: wait for it, `co_await` it, cancel it, or set a callback. Destroying the
/// object does not stop a request. A call of `next` consumes nothing until its result is collected,
/// so it can be abandoned.
template <typename T>
class [[nodiscard]] Call {
 public:
  /// Created by an AsyncClient.
  explicit Call(std::shared_ptr<internal::Task<T>> task) noexcept : task_(std::move(task)) {}

  /// Waits, and returns the result. Call it only once.
  Result<T> wait() && {
    std::optional<Result<T>> outcome;
    const internal::Sink<T> sink{[&](Result<T> &result) { outcome = std::move(result); }};
    while (const auto operation = task_->advance(&sink)) {
      internal::wait_for(*operation, internal::Countdown(forever));
    }
    return *std::move(outcome);
  }

  /// Waits for at most this long, and returns whether the result is available. For `next`, another
  /// consumer may still take it first.
  bool wait_for(std::chrono::milliseconds timeout) {
    const internal::Countdown countdown(timeout);
    while (const auto operation = task_->advance(nullptr)) {
      if (!internal::wait_for(*operation, countdown)) {
        return false;
      }
    }
    return true;
  }

  /// Calls a function with the Result, on the thread that receives completions: the client's own,
  /// or the one that polls; or on this thread, if the operation has already completed. Exceptions
  /// from the function are ignored.
  void then(std::function<void(Result<T>)> callback) && {
    const std::shared_ptr<Listener> listener = storing();
    listener->notify = [self = listener.get(), callback = std::move(callback)] {
      callback(*std::move(self->outcome));
    };
    resume(listener);
  }

  /// Cancels the operation: it ends with CANCELLED unless it has already completed. If an append
  /// or a transaction had been sent, the error has an `append_key()`.
  void cancel() noexcept { task_->cancel(); }

#if KIMBERLITE_EXCEPTIONS
  /// Waits, and returns the value or throws the error. Call it only once.
  T get() && { return std::move(*this).wait().value(); }

  /// Converts it to a future of the standard library. A callback must not wait for one, because it
  /// runs on the thread that would complete the call. The future of a `next` holds its batch while
  /// it exists, and returns it to the source if it is destroyed unread.
  std::future<T> future() && {
    auto promise = std::make_shared<std::promise<T>>();
    std::future<T> future = promise->get_future();
    const auto listener = std::make_shared<Listener>();
    listener->task = task_;
    listener->sink.is_future = true;
    // The promise is released at once, so that an abandoned batch returns before any other leaves.
    listener->sink.accept = [promise](Result<T> &result) { fulfil(std::move(*promise), result); };
    resume(listener);
    return future;
  }
#endif

  /// For `co_await`: a copy in the coroutine's frame, so that a destroyed coroutine is not resumed.
  Call operator co_await() const noexcept { return Call(task_); }
  /// For `co_await`: whether the operation has completed.
  bool await_ready() const {
    return awaiting()->outcome || task_->advance(&awaiting_->sink) == nullptr;
  }
  /// For `co_await`: resumes on the thread that receives completions.
  bool await_suspend(std::coroutine_handle<> waiting) {
    // Another thread may resume the coroutine, and destroy this object, before `listen` returns.
    const std::shared_ptr<Listener> listener = awaiting();
    listener->notify = [waiting] { waiting.resume(); };
    return listen(listener);
  }
  /// For `co_await`: the value, or a Result in a program without exceptions.
  auto await_resume() { return internal::DefaultFailures::give(*std::move(awaiting_->outcome)); }

 private:
  /// A callback, a future or a coroutine that waits for the result.
  struct Listener {
    std::shared_ptr<internal::Task<T>> task;
    internal::Sink<T> sink;
    std::optional<Result<T>> outcome;
    std::function<void()> notify;
    /// Whether it lives only as long as its coroutine.
    bool is_scoped = false;
  };

  std::shared_ptr<Listener> storing() const {
    auto listener = std::make_shared<Listener>();
    listener->task = task_;
    listener->sink.accept = [self = listener.get()](Result<T> &result) {
      self->outcome = std::move(result);
    };
    return listener;
  }

  const std::shared_ptr<Listener> &awaiting() const {
    if (!awaiting_) {
      awaiting_ = storing();
      awaiting_->is_scoped = true;
    }
    return awaiting_;
  }

  /// Returns false if the sink has the result, and true if a completion will resume the listener.
  static bool listen(const std::shared_ptr<Listener> &listener) {
    const auto again = [weak = std::weak_ptr(listener),
                        kept = listener->is_scoped ? nullptr : listener] {
      resume(kept ? kept : weak.lock());
    };
    while (const auto operation = listener->task->advance(&listener->sink)) {
      if (operation->when_done(again)) {
        return true;
      }
    }
    return false;
  }

  static void resume(const std::shared_ptr<Listener> &listener) {
    if (listener && !listen(listener) && listener->notify) {
      internal::call_ignoring_errors(listener->notify);
    }
  }

#if KIMBERLITE_EXCEPTIONS
  static void fulfil(std::promise<T> promise, Result<T> &result) {
    try {
      if (!result) {
        raise(result.error());
      }
      if constexpr (std::is_void_v<T>) {
        promise.set_value();
      } else {
        promise.set_value(std::move(*result));
      }
    } catch (...) {
      promise.set_exception(std::current_exception());
    }
  }
#endif

  std::shared_ptr<internal::Task<T>> task_;
  mutable std::shared_ptr<Listener> awaiting_;
};

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
