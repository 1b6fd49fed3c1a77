#pragma once

#include <chrono>
#include <memory>
#include <mutex>
#include <optional>
#include <utility>

#include "buffer.hpp"
#include "operation.hpp"
#include "queue.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {
namespace internal {

/// An asynchronous `next`: it waits until a buffer has a batch, and takes that only for a sink.
template <typename Batch>
class NextTask final : public Task<std::optional<Batch>> {
 public:
  using Next = std::optional<Batch>;

  NextTask(std::shared_ptr<Buffer<Batch>> buffer, std::shared_ptr<Queue> queue,
           std::chrono::milliseconds timeout)
      : buffer_(std::move(buffer)), queue_(std::move(queue)), countdown_(timeout) {
    buffer_->make_concurrent();
    // Going through the queue keeps a consumer with a backlog from starving its event loop.
    if (queue_->is_closing()) {
      error_ = Queue::closed();
    } else {
      waiting_ = buffer_->start(*queue_, Step{Step::Wait}, std::chrono::milliseconds(0));
    }
  }

  ~NextTask() override {
    if (waiting_) {
      buffer_->abandon(*waiting_);
    }
  }

  std::shared_ptr<Operation> advance(const Sink<Next> *sink) override {
    std::unique_lock<std::mutex> lock(mutex_);
    while (!error_) {
      if (waiting_ && !waiting_->is_done()) {
        return waiting_;
      }
      const Result<Step> step = poll(sink);
      if (!step) {
        error_ = step.error();
      } else if (step->kind == Step::Take) {
        return nullptr;
      } else if (step->kind == Step::Report) {
        lock.unlock();
        call_ignoring_errors([&] { buffer_->report(*step); });
        lock.lock();
      } else if (step->kind == Step::End || countdown_.is_over()) {
        break;
      } else if (queue_->is_closing()) {
        error_ = cancelled();
      } else {
        waiting_ = buffer_->start(*queue_, *step, buffer_->wait_time(countdown_));
      }
    }
    if (sink != nullptr) {
      Result<Next> result = error_ ? Result<Next>(*error_) : Result<Next>(Next());
      sink->accept(result);
    }
    return nullptr;
  }

  void cancel() noexcept override {
    const std::lock_guard<std::mutex> lock(mutex_);
    is_cancelled_ = true;
    if (waiting_) {
      waiting_->request_cancel();
    }
  }

 private:
  static Error cancelled() { return {ErrorCode::Cancelled, "the operation was cancelled"}; }

  Result<Step> poll(const Sink<Next> *sink) {
    if (is_cancelled_) {
      return cancelled();
    }
    Result<Step> step = buffer_->poll([&] {
      if (sink != nullptr) {
        Result<Next> result{Next()};
        buffer_->take_batch(*result, sink->is_future);
        sink->accept(result);
      }
    });
    // A wait that another consumer has cancelled is repeated, but one that has failed is not.
    const bool has_failed =
        waiting_ && waiting_->error() && waiting_->error()->code() != ErrorCode::Cancelled;
    return has_failed && step && step->kind == Step::Wait ? *waiting_->error() : step;
  }

  const std::shared_ptr<Buffer<Batch>> buffer_;
  const std::shared_ptr<Queue> queue_;
  const Countdown countdown_;
  std::mutex mutex_;
  std::shared_ptr<Operation> waiting_;
  std::optional<Error> error_;
  bool is_cancelled_ = false;
};

}  // namespace internal
}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
