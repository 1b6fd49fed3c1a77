#pragma once

#include <kimberlite-ffi.h>

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <type_traits>
#include <utility>
#include <vector>

#include "error.hpp"
#include "types.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {
namespace internal {

class Queue;

/// An exception from a callback has nowhere to go, and must not stop the thread that other calls
/// wait for.
inline void call_ignoring_errors(const std::function<void()> &callback) {
#if KIMBERLITE_EXCEPTIONS
  try {
    callback();
  } catch (...) {  // NOLINT(bugprone-empty-catch)
  }
#else
  callback();
#endif
}

/// An operation that was submitted to the library.
class Operation : public std::enable_shared_from_this<Operation> {
 public:
  using Callbacks = std::vector<std::function<void()>>;

  Operation() = default;
  Operation(const Operation &) = delete;
  Operation &operator=(const Operation &) = delete;
  virtual ~Operation() = default;

  /// Receives the completion, and returns the callbacks to run.
  Callbacks finish(KmbCompletion &completion) {
    if (completion.error != KMB_OK) {
      return fail(Error::take(completion.error, std::exchange(completion.detail, nullptr)));
    }
    decode(completion);
    return complete();
  }

  Callbacks fail(const Error &error) {
    error_ = error;
    if (on_error) {
      on_error();
    }
    return complete();
  }

  bool is_done() const noexcept { return is_done_; }

  /// Only meaningful once the operation is done.
  const std::optional<Error> &error() const noexcept { return error_; }

  /// Waits for another thread to deliver the completion.
  void sleep(std::chrono::milliseconds timeout) {
    std::unique_lock<std::mutex> lock(mutex_);
    const auto done = [this] { return is_done(); };
    if (timeout == forever) {
      changed_.wait(lock, done);
    } else {
      changed_.wait_for(lock, timeout, done);
    }
  }

  /// Calls a function when the operation completes; returns false if it has already completed.
  bool when_done(std::function<void()> callback) {
    const std::lock_guard<std::mutex> lock(mutex_);
    if (is_done_) {
      return false;
    }
    callbacks_.push_back(std::move(callback));
    return true;
  }

  void request_cancel() const noexcept { static_cast<void>(kmb_cancel(id, nullptr)); }

  /// Its id in the library, once it is known.
  std::atomic<std::uint64_t> id{0};
  std::weak_ptr<Queue> queue;
  /// Runs before anyone sees the error.
  std::function<void()> on_error;

 private:
  virtual void decode(KmbCompletion &completion) = 0;

  Callbacks complete() {
    const std::lock_guard<std::mutex> lock(mutex_);
    is_done_ = true;
    changed_.notify_all();
    return std::move(callbacks_);
  }

  std::mutex mutex_;
  std::condition_variable changed_;
  std::atomic<bool> is_done_{false};
  std::optional<Error> error_;
  Callbacks callbacks_;
};

/// Where a call's result goes. `accept` may run under a lock, so it must not call the program.
template <typename T>
struct Sink {
  std::function<void(Result<T> &)> accept;
  bool is_future = false;
};

/// The work behind a Call: one operation, or a series of waits.
template <typename T>
class Task {
 public:
  Task() = default;
  Task(const Task &) = delete;
  Task &operator=(const Task &) = delete;
  virtual ~Task() = default;

  /// Returns an operation to wait for, or null if the result is available. It then passes the
  /// result to the sink, if there is one.
  virtual std::shared_ptr<Operation> advance(const Sink<T> *sink) = 0;
  virtual void cancel() noexcept = 0;
};

/// A single operation and its outcome.
template <typename T>
class Pending final : public Operation, public Task<T> {
 public:
  using Decode = std::function<T(KmbCompletion &)>;

  explicit Pending(Decode decoder = nullptr) : decode_(std::move(decoder)) {}

  std::shared_ptr<Operation> advance(const Sink<T> *sink) override {
    if (!is_done()) {
      return shared_from_this();
    }
    if (sink != nullptr) {
      Result<T> result = take();
      sink->accept(result);
    }
    return nullptr;
  }

  void cancel() noexcept override { request_cancel(); }

  Result<T> take() { return error() ? Result<T>(*error()) : *std::move(value_); }

 private:
  void decode([[maybe_unused]] KmbCompletion &completion) override {
    if constexpr (std::is_void_v<T>) {
      value_.emplace();
    } else {
      value_.emplace(decode_(completion));
    }
  }

  Decode decode_;
  std::optional<Result<T>> value_;
};

}  // namespace internal
}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
