#pragma once

#include <kimberlite-ffi.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>
#include <iterator>
#include <memory>
#include <mutex>
#include <optional>
#include <thread>
#include <unordered_map>
#include <utility>
#include <vector>

#include "call_options.hpp"
#include "error.hpp"
#include "operation.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {
namespace internal {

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
    Operation::Callbacks callbacks;
    for (std::size_t index = 0; index < count; ++index) {
      KmbCompletion &completion = completions[index];
      if (const std::shared_ptr<Operation> operation = take(completion.tag)) {
        for (auto &callback : operation->finish(completion)) {
          callbacks.push_back(std::move(callback));
        }
      }
      kmb_completion_free(&completion);
    }
    // These run last, because a callback may wait for a later completion of the same poll.
    for (auto &callback : callbacks) {
      call_ignoring_errors(std::exchange(callback, nullptr));
    }
    end_if_done();
    return error == KMB_OK;
  }

  /// Starts an operation. `submit` gets the last arguments of every submitting function of the
  /// library.
  template <typename T, typename Submit>
  std::shared_ptr<Pending<T>> start(typename Pending<T>::Decode decode, Submit submit,
                                    const std::function<void()> &on_error = nullptr) {
    auto operation = std::make_shared<Pending<T>>(std::move(decode));
    operation->queue = weak_from_this();
    operation->on_error = on_error;
    const std::optional<std::uint64_t> tag = keep(operation);
    if (!tag) {
      operation->fail(closed());
      return operation;
    }
    std::uint64_t id = 0;
    KmbDetail *detail = nullptr;
    const KmbError error = submit(queue_, *tag, &id, &detail);
    if (error != KMB_OK) {
      take(*tag);
      end_if_done();
      operation->fail(Error::take(error, detail));
      return operation;
    }
    operation->id = id;
    if (closing_) {
      operation->request_cancel();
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
      operation->request_cancel();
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

  bool is_closing() const noexcept { return closing_; }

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

/// Waits for an operation, and receives completions if no other thread does. Returns whether it has
/// completed.
inline bool wait_for(Operation &operation, const Countdown &countdown) {
  // Another thread that polls may receive this completion.
  constexpr std::chrono::milliseconds slice(10);
  const std::shared_ptr<Queue> queue = operation.queue.lock();
  for (bool is_last = false; !operation.is_done() && !is_last; is_last = countdown.is_over()) {
    if (queue && queue->must_poll()) {
      queue->poll((std::min)(slice, countdown.left()));
    } else {
      operation.sleep(countdown.left());
    }
  }
  return operation.is_done();
}

}  // namespace internal
}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
