#pragma once

#include <kimberlite-ffi.h>

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <iterator>
#include <memory>
#include <mutex>
#include <optional>
#include <thread>
#include <type_traits>
#include <unordered_map>
#include <utility>
#include <vector>

#include "call_options.hpp"
#include "error.hpp"
#include "types.hpp"

#if KIMBERLITE_EXCEPTIONS
#include <future>
#endif
#if defined(__cpp_impl_coroutine) && __has_include(<coroutine>)
#include <coroutine>
/// Whether calls can be awaited.
#define KIMBERLITE_COROUTINES 1
#else
#define KIMBERLITE_COROUTINES 0
#endif

namespace kimberlite {
inline namespace KIMBERLITE_MODE {

namespace internal {

/// A pending operation.
class Operation {
 public:
  Operation() = default;
  Operation(const Operation &) = delete;
  Operation &operator=(const Operation &) = delete;
  virtual ~Operation() = default;
  /// Receives the completion.
  virtual void finish(KmbCompletion &completion) = 0;
  /// Its id in the library, once it is known.
  std::atomic<std::uint64_t> id{0};
};

/// An operation and its outcome.
template <typename T>
class Pending final : public Operation {
 public:
  using Decode = std::function<T(KmbCompletion &)>;

  explicit Pending(Decode decode) : decode_(std::move(decode)) {}

  /// Creates an operation that has already completed.
  explicit Pending(Result<T> outcome) : outcome_(std::move(outcome)) {}

  void finish(KmbCompletion &completion) override {
    if (completion.error != KMB_OK) {
      finish(Result<T>(Error::take(completion.error, std::exchange(completion.detail, nullptr))));
    } else if constexpr (std::is_void_v<T>) {
      finish(Result<T>());
    } else {
      finish(Result<T>(decode_(completion)));
    }
  }

  void finish(Result<T> outcome) {
    std::function<void()> then;
    {
      const std::lock_guard<std::mutex> lock(mutex_);
      outcome_ = std::move(outcome);
      then = std::move(then_);
    }
    done_.notify_all();
    if (then) {
      call(then);
    }
  }

  bool is_done() {
    const std::lock_guard<std::mutex> lock(mutex_);
    return outcome_.has_value();
  }

  bool wait_for(std::chrono::milliseconds timeout) {
    std::unique_lock<std::mutex> lock(mutex_);
    const auto done = [this] { return outcome_.has_value(); };
    if (timeout == forever) {
      done_.wait(lock, done);
      return true;
    }
    return done_.wait_for(lock, timeout, done);
  }

  /// Calls a function when the operation completes; returns false if it has already completed.
  bool when_done(std::function<void()> then) {
    const std::lock_guard<std::mutex> lock(mutex_);
    if (outcome_) {
      return false;
    }
    then_ = std::move(then);
    return true;
  }

  Result<T> take() {
    const std::lock_guard<std::mutex> lock(mutex_);
    return *std::move(outcome_);
  }

  /// An exception from a callback has nowhere to go, and must not stop this thread, for which other
  /// calls wait.
  static void call(const std::function<void()> &then) {
#if KIMBERLITE_EXCEPTIONS
    try {
      then();
    } catch (...) {  // NOLINT(bugprone-empty-catch)
    }
#else
    then();
#endif
  }

 private:
  Decode decode_;
  std::mutex mutex_;
  std::condition_variable done_;
  std::optional<Result<T>> outcome_;
  std::function<void()> then_;
};

/// The operations of an AsyncClient, and their completion queue.
class Queue : public std::enable_shared_from_this<Queue> {
 public:
  explicit Queue(KmbQueue *queue) noexcept : queue_(queue) {}
  Queue(const Queue &) = delete;
  Queue &operator=(const Queue &) = delete;
  ~Queue() { static_cast<void>(kmb_queue_close(queue_, nullptr)); }

  /// Starts a thread that receives completions. After `close`, it ends with the last operation.
  void start_thread() {
    thread_ = std::thread([self = shared_from_this()] {
      while (self->poll(forever)) {
      }
    });
  }

  /// Delivers completions, waiting for the first. Returns false once the queue is closed and empty.
  bool poll(std::chrono::milliseconds timeout) {
    KmbCompletion completions[64];
    std::size_t count = 0;
    const KmbError error = kmb_queue_poll(queue_, completions, std::size(completions),
                                          milliseconds(timeout), &count, nullptr);
    for (std::size_t index = 0; index < count; ++index) {
      KmbCompletion &completion = completions[index];
      if (const std::shared_ptr<Operation> operation = take(completion.tag)) {
        operation->finish(completion);
      }
      kmb_completion_free(&completion);
    }
    end_if_done();
    return error == KMB_OK;
  }

  /// Starts an operation. `submit` gets the last arguments of every submitting function of the
  /// library.
  template <typename T, typename Submit>
  std::shared_ptr<Pending<T>> start(typename Pending<T>::Decode decode, Submit submit) {
    auto operation = std::make_shared<Pending<T>>(std::move(decode));
    const std::optional<std::uint64_t> tag = keep(operation);
    if (!tag) {
      return std::make_shared<Pending<T>>(Result<T>(closed()));
    }
    std::uint64_t id = 0;
    KmbDetail *detail = nullptr;
    const KmbError error = submit(queue_, *tag, &id, &detail);
    if (error != KMB_OK) {
      take(*tag);
      end_if_done();
      return std::make_shared<Pending<T>>(Result<T>(Error::take(error, detail)));
    }
    operation->id = id;
    if (closing_) {
      static_cast<void>(kmb_cancel(id, nullptr));
    }
    return operation;
  }

  /// Cancels pending operations and notifies their callers. Returns afterwards, except when called
  /// from a callback.
  void close() {
    std::vector<std::shared_ptr<Operation>> left;
    {
      const std::lock_guard<std::mutex> lock(mutex_);
      closing_ = true;
      for (const auto &[tag, operation] : pending_) {
        left.push_back(operation);
      }
    }
    for (const std::shared_ptr<Operation> &operation : left) {
      static_cast<void>(kmb_cancel(operation->id, nullptr));
    }
    end_if_done();
    if (!thread_.joinable()) {
      while (poll(forever)) {
      }
    } else if (is_own_thread()) {
      thread_.detach();
    } else {
      thread_.join();
    }
  }

  /// Whether a waiting caller must receive completions itself, because no other thread does.
  bool must_poll() const noexcept { return !thread_.joinable() || is_own_thread(); }

  KmbQueue *get() const noexcept { return queue_; }

  static Error closed() { return {ErrorCode::Closed, "the asynchronous client is closed"}; }

 private:
  bool is_own_thread() const noexcept { return thread_.get_id() == std::this_thread::get_id(); }

  std::optional<std::uint64_t> keep(std::shared_ptr<Operation> operation) {
    const std::lock_guard<std::mutex> lock(mutex_);
    if (closing_) {
      return std::nullopt;
    }
    pending_.emplace(++last_tag_, std::move(operation));
    return last_tag_;
  }

  std::shared_ptr<Operation> take(std::uint64_t tag) {
    const std::lock_guard<std::mutex> lock(mutex_);
    const auto found = pending_.find(tag);
    if (found == pending_.end()) {
      return nullptr;
    }
    std::shared_ptr<Operation> operation = std::move(found->second);
    pending_.erase(found);
    return operation;
  }

  /// Notifies everyone who waits for completions that none will arrive.
  void end_if_done() {
    const std::lock_guard<std::mutex> lock(mutex_);
    if (closing_ && pending_.empty()) {
      static_cast<void>(kmb_queue_close(queue_, nullptr));
    }
  }

  KmbQueue *queue_;
  std::thread thread_;
  std::mutex mutex_;
  std::unordered_map<std::uint64_t, std::shared_ptr<Operation>> pending_;
  std::uint64_t last_tag_ = 0;
  std::atomic<bool> closing_{false};
};

/// Closes a queue when the last AsyncClient that uses it is gone. Calls and the queue's thread also
/// point to the queue, so its own destructor comes too late for that.
class QueueOwner {
 public:
  explicit QueueOwner(std::shared_ptr<Queue> queue) noexcept : queue_(std::move(queue)) {}
  QueueOwner(const QueueOwner &) = delete;
  QueueOwner &operator=(const QueueOwner &) = delete;
  ~QueueOwner() { queue_->close(); }

 private:
  std::shared_ptr<Queue> queue_;
};

/// Returns the result of a completion, which the caller then owns.
template <typename Raw>
Raw *taken(KmbCompletion &completion) noexcept {
  return static_cast<Raw *>(std::exchange(completion.result, nullptr));
}

}  // namespace internal

/// A pending operation: wait for it, `co_await` it, cancel it, or set a callback. Destroying the
/// object does not stop the operation.
template <typename T>
class [[nodiscard]] Call {
 public:
  /// Created by an AsyncClient.
  Call(std::shared_ptr<internal::Queue> queue, std::shared_ptr<internal::Pending<T>> pending)
      : queue_(std::move(queue)), pending_(std::move(pending)) {}

  /// Waits, and returns the result. Call it only once.
  Result<T> wait() && {
    while (!pending_->is_done()) {
      if (queue_->must_poll()) {
        queue_->poll(std::chrono::milliseconds(10));
      } else {
        pending_->wait_for(forever);
      }
    }
    return pending_->take();
  }

  /// Waits for at most this long, and returns whether the operation has completed.
  bool wait_for(std::chrono::milliseconds timeout) {
    if (!pending_->is_done() && queue_->must_poll()) {
      queue_->poll(timeout);
      return pending_->is_done();
    }
    return pending_->wait_for(timeout);
  }

  /// Calls a function with the Result, on the thread that receives completions: the client's own,
  /// or the one that polls; or on this thread, if the operation has already completed. Exceptions
  /// from the function are ignored.
  void then(std::function<void(Result<T>)> callback) && {
    auto pending = pending_;
    const auto deliver = [pending, callback = std::move(callback)] { callback(pending->take()); };
    if (!pending_->when_done(deliver)) {
      internal::Pending<T>::call(deliver);
    }
  }

  /// Cancels the operation: it ends with CANCELLED unless it has already completed. If an append
  /// or a transaction had been sent, the error has an `append_key()`.
  void cancel() noexcept { static_cast<void>(kmb_cancel(pending_->id, nullptr)); }

#if KIMBERLITE_EXCEPTIONS
  /// Waits, and returns the value or throws the error. Call it only once.
  T get() && { return std::move(*this).wait().value(); }

  /// Converts it to a future of the standard library. A callback must not wait for one, because it
  /// runs on the thread that would complete the call.
  std::future<T> future() && {
    auto promise = std::make_shared<std::promise<T>>();
    std::future<T> future = promise->get_future();
    std::move(*this).then([promise](Result<T> outcome) {
      try {
        if constexpr (std::is_void_v<T>) {
          outcome.value();
          promise->set_value();
        } else {
          promise->set_value(std::move(outcome).value());
        }
      } catch (...) {
        promise->set_exception(std::current_exception());
      }
    });
    return future;
  }
#endif

#if KIMBERLITE_COROUTINES
  /// For `co_await`: whether the operation has completed.
  bool await_ready() const { return pending_->is_done(); }
  /// For `co_await`: resumes on the thread that receives completions.
  bool await_suspend(std::coroutine_handle<> waiting) {
    return pending_->when_done([waiting] { waiting.resume(); });
  }
  /// For `co_await`: the value, or a Result in a program without exceptions.
#if KIMBERLITE_EXCEPTIONS
  T await_resume() { return pending_->take().value(); }
#else
  Result<T> await_resume() { return pending_->take(); }
#endif
#endif

 private:
  std::shared_ptr<internal::Queue> queue_;
  std::shared_ptr<internal::Pending<T>> pending_;
};

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
