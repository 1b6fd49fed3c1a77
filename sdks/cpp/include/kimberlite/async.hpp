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
#include <string_view>
#include <thread>
#include <type_traits>
#include <unordered_map>
#include <utility>
#include <vector>

#include "client.hpp"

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
  /// had been sent, the error has an `append_key()`.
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

/// The asynchronous calls of a client: thousands can be pending, without needing threads.
///
/// It has the calls of `Client`, except for connecting and closing, which the client does, and
/// `events`, which sends no request. Arguments are copied before a call returns. Appends from one
/// thread to one stream happen in the order of the calls.
class AsyncClient {
 public:
  /// Which thread receives completions.
  enum class Completions {
    /// A thread of this client.
    OwnThread,
    /// The thread that calls `poll()`, such as an event loop that watches `descriptor()`. No other
    /// thread is created.
    Polled,
  };

  /// Creates one that shares a client's connections. Closing that client also ends these calls.
  template <typename Failures>
  static typename Failures::template Returned<AsyncClient> of(
      const BasicClient<Failures> &client, Completions completions = Completions::OwnThread) {
    KmbQueue *queue = nullptr;
    KmbDetail *detail = nullptr;
    const bool polled = completions == Completions::Polled;
    const KmbError error = kmb_queue_new(polled, &queue, &detail);
    if (error != KMB_OK) {
      return Failures::give(Result<AsyncClient>(Error::take(error, detail)));
    }
    AsyncClient made(client.get(), std::make_shared<internal::Queue>(queue));
    if (!polled) {
      made.queue_->start_thread();
    }
    return Failures::give(Result<AsyncClient>(std::move(made)));
  }

  /// It can be moved.
  AsyncClient(AsyncClient &&) noexcept = default;
  /// Closes this object first.
  AsyncClient &operator=(AsyncClient &&other) noexcept {
    if (this != &other) {
      const AsyncClient old(std::move(*this));
      client_ = other.client_;
      queue_ = std::move(other.queue_);
    }
    return *this;
  }
  /// Cancels pending calls, and returns after notifying their callers.
  ~AsyncClient() {
    if (queue_) {
      queue_->close();
    }
  }

  /// Delivers completions if they are polled, waiting at most this long for the first.
  void poll(std::chrono::milliseconds timeout = std::chrono::milliseconds(0)) {
    if (queue_) {
      queue_->poll(timeout);
    }
  }

  /// A descriptor that is readable while there are completions, for poll, epoll, kqueue or an event
  /// loop; -1 if this client has a thread. Do not read, write or close it.
  int descriptor() const noexcept {
    std::int32_t descriptor = -1;
    if (queue_) {
      static_cast<void>(kmb_queue_fd(queue_->get(), &descriptor, nullptr));
    }
    return descriptor;
  }

  /// Creates a stream, or returns the id of the existing one with the same name and class.
  Call<StreamId> create_stream(std::string_view name, DataClass data_class,
                               const CallOptions &options = {}) {
    return request<StreamId>(
        options, [](KmbCompletion &completion) { return StreamId{completion.values[0]}; },
        [&](KmbQueue *queue, auto... end) {
          return kmb_submit_create_stream(client_, queue, name.data(), name.size(),
                                          static_cast<std::uint8_t>(data_class), end...);
        });
  }

  /// Appends events, all or none; completes once they are durable.
  Call<AppendResult> append(StreamId stream, const Batch &events,
                            const AppendOptions &options = {}) {
    return append_by(events, options, [&](KmbQueue *queue, auto... arguments) {
      return kmb_submit_append_events(client_, queue, stream.value, arguments...);
    });
  }

  /// Settles an append whose outcome is unknown; see `Client::append_with_key`.
  Call<AppendResult> append_with_key(const AppendKey &key, StreamId stream, const Batch &events,
                                     const AppendOptions &options = {}) {
    return append_by(events, options, [&](KmbQueue *queue, auto... arguments) {
      return kmb_submit_append_events_with_key(client_, queue, key.producer_id, key.sequence,
                                               stream.value, arguments...);
    });
  }

  /// Reads events in order; returns none at the end of the stream.
  Call<Page> read(StreamId stream, const ReadOptions &options = {}) {
    const KmbCallOptions call =
        internal::call_options(options.timeout, options.min_position, options.stale);
    return start<Page>(
        [](KmbCompletion &completion) { return Page(internal::taken<KmbPage>(completion)); },
        [&](KmbQueue *queue, auto... end) {
          return kmb_submit_read_page(client_, queue, stream.value, options.from_offset,
                                      options.max_events, options.max_bytes, &call, end...);
        });
  }

  /// Opens a producer for `append_with_key`; see `Client::open_producer`.
  Call<std::uint64_t> open_producer(const CallOptions &options = {}) {
    return request<std::uint64_t>(
        options, [](KmbCompletion &completion) { return completion.values[0]; },
        [&](KmbQueue *queue, auto... end) {
          return kmb_submit_open_producer(client_, queue, end...);
        });
  }

  /// Delivers the events from an offset on, then each new event as it is committed.
  Call<Subscription> subscribe(StreamId stream, Offset from_offset = 0,
                               const CallOptions &options = {}) {
    return request<Subscription>(
        options,
        [](KmbCompletion &completion) {
          return Subscription(internal::taken<KmbSubscription>(completion));
        },
        [&](KmbQueue *queue, auto... end) {
          return kmb_submit_subscribe(client_, queue, stream.value, from_offset, end...);
        });
  }

  /// Returns the next events of a subscription, or nothing if none arrive in time. The subscription
  /// must live until then.
  template <typename Failures>
  Call<std::optional<Page>> next(BasicSubscription<Failures> &subscription,
                                 std::chrono::milliseconds timeout = forever) {
    return next_of<Page, KmbPage>(subscription, [&](KmbQueue *queue, auto... end) {
      return kmb_submit_subscription_next(subscription.get(), queue,
                                          internal::milliseconds(timeout), end...);
    });
  }

  /// Returns the next page of a stream, or nothing at its end. The events object must live until
  /// then.
  template <typename Failures>
  Call<std::optional<Page>> next(BasicEvents<Failures> &events) {
    return next_of<Page, KmbPage>(events, [&](KmbQueue *queue, auto... end) {
      return kmb_submit_reader_next(events.get(), queue, end...);
    });
  }

  /// Returns the next rows of a query, or nothing after the last. The cursor must live until then.
  template <typename Failures>
  Call<std::optional<QueryResult>> next(BasicCursor<Failures> &cursor) {
    return next_of<QueryResult, KmbQueryResult>(cursor, [&](KmbQueue *queue, auto... end) {
      return kmb_submit_cursor_next(cursor.get(), queue, end...);
    });
  }

  /// Runs one SELECT statement over the newest state, or as of a moment in the past.
  Call<QueryResult> query(std::string_view sql, const Params &params = {},
                          const QueryOptions &options = {}, At at = At::now()) {
    return run<QueryResult, KmbQueryResult>(kmb_submit_query, sql, params, options, at);
  }

  /// Runs one SELECT statement and returns its rows in batches, for results of any size.
  Call<Cursor> query_cursor(std::string_view sql, const Params &params = {},
                            const QueryOptions &options = {}, At at = At::now()) {
    return run<Cursor, KmbCursor>(kmb_submit_query_cursor, sql, params, options, at);
  }

  /// Returns information about a stream, given its id.
  Call<StreamInfo> stream_info(StreamId stream, const CallOptions &options = {}) {
    return request<StreamInfo>(options, first_stream, [&](KmbQueue *queue, auto... end) {
      return kmb_submit_stream_info(client_, queue, stream.value, end...);
    });
  }

  /// Returns information about a stream, given its name, in which the case of ASCII letters does
  /// not matter.
  Call<StreamInfo> stream_by_name(std::string_view name, const CallOptions &options = {}) {
    return request<StreamInfo>(options, first_stream, [&](KmbQueue *queue, auto... end) {
      return kmb_submit_stream_by_name(client_, queue, name.data(), name.size(), end...);
    });
  }

  /// Lists the tenant's streams, ordered by id.
  Call<std::vector<StreamInfo>> streams(const CallOptions &options = {}) {
    return request<std::vector<StreamInfo>>(
        options, all_streams, [&](KmbQueue *queue, auto... end) {
          return kmb_submit_list_streams(client_, queue, end...);
        });
  }

  /// Creates a tenant; requires the admin role. Returns whether this call created it.
  Call<bool> create_tenant(std::uint64_t tenant_id, const CallOptions &options = {}) {
    return request<bool>(
        options, [](KmbCompletion &completion) { return completion.values[0] != 0; },
        [&](KmbQueue *queue, auto... end) {
          return kmb_submit_create_tenant(client_, queue, tenant_id, end...);
        });
  }

  /// Deletes a tenant permanently; requires the admin role. Its streams can no longer be reached,
  /// and its number cannot be used again.
  Call<void> delete_tenant(std::uint64_t tenant_id, const CallOptions &options = {}) {
    return request<void>(options, nullptr, [&](KmbQueue *queue, auto... end) {
      return kmb_submit_delete_tenant(client_, queue, tenant_id, end...);
    });
  }

  /// Lists the tenants on which the caller is an admin, in order.
  Call<std::vector<std::uint64_t>> tenants(const CallOptions &options = {}) {
    return request<std::vector<std::uint64_t>>(
        options,
        [](KmbCompletion &completion) {
          return internal::tenant_ids(internal::taken<KmbTenantList>(completion));
        },
        [&](KmbQueue *queue, auto... end) {
          return kmb_submit_list_tenants(client_, queue, end...);
        });
  }

  /// Verifies a stream's hash chain on the server.
  Call<Verification> verify(StreamId stream, const CallOptions &options = {}) {
    return verify_by(kmb_submit_verify, stream, options);
  }

  /// Reads a stream up to its current end and verifies its hash chain in this process.
  Call<Verification> verify_locally(StreamId stream, const CallOptions &options = {}) {
    return verify_by(kmb_submit_verify_locally, stream, options);
  }

 private:
  AsyncClient(KmbClient *client, std::shared_ptr<internal::Queue> queue) noexcept
      : client_(client), queue_(std::move(queue)) {}

  static std::vector<StreamInfo> all_streams(KmbCompletion &completion) {
    return internal::stream_infos(internal::taken<KmbStreamList>(completion));
  }

  static StreamInfo first_stream(KmbCompletion &completion) {
    return all_streams(completion).front();
  }

  /// Starts a call whose only option is a deadline.
  template <typename T, typename Submit>
  Call<T> request(const CallOptions &options, typename internal::Pending<T>::Decode decode,
                  Submit submit) {
    const KmbCallOptions call = internal::call_options(options.timeout);
    return start<T>(std::move(decode),
                    [&](KmbQueue *queue, auto... end) { return submit(queue, &call, end...); });
  }

  /// Returns the next batch: first the rest of the current one after a loop that was left early.
  template <typename Batch, typename Raw, typename Source, typename Submit>
  Call<std::optional<Batch>> next_of(Source &source, Submit submit) {
    using Next = std::optional<Batch>;
    if (Next rest = source.rest()) {
      return Call<Next>(queue_,
                        std::make_shared<internal::Pending<Next>>(Result<Next>(std::move(rest))));
    }
    return start<Next>(
        [](KmbCompletion &completion) {
          auto *raw = internal::taken<Raw>(completion);
          return raw == nullptr ? Next() : Next(Batch(raw));
        },
        submit);
  }

  template <typename T, typename Raw, typename Submit>
  Call<T> run(Submit submit, std::string_view sql, const Params &params,
              const QueryOptions &options, At at) {
    const Result<std::vector<KmbQueryParam>> raw = internal::raw_params(params);
    if (!raw) {
      return refused<T>(raw.error());
    }
    const KmbCallOptions call =
        internal::call_options(options.timeout, options.min_position, options.stale);
    return start<T>([](KmbCompletion &completion) { return T(internal::taken<Raw>(completion)); },
                    [&](KmbQueue *queue, auto... end) {
                      return submit(client_, queue, sql.data(), sql.size(), raw->data(),
                                    raw->size(), at.kind(), at.value(), &call, end...);
                    });
  }

  template <typename T, typename Submit>
  Call<T> start(typename internal::Pending<T>::Decode decode, Submit submit) {
    // A moved-from object has no queue.
    return queue_ ? Call<T>(queue_, queue_->start<T>(std::move(decode), submit))
                  : refused<T>(internal::Queue::closed());
  }

  template <typename T>
  Call<T> refused(const Error &error) {
    return Call<T>(queue_, std::make_shared<internal::Pending<T>>(Result<T>(error)));
  }

  template <typename Submit>
  Call<AppendResult> append_by(const Batch &events, const AppendOptions &options, Submit submit) {
    const Result<std::uint64_t> expected = internal::expected(options.expected_offset);
    if (!expected) {
      return refused<AppendResult>(expected.error());
    }
    const Result<internal::PackedBatch> packed = internal::PackedBatch::of(events);
    if (!packed) {
      return refused<AppendResult>(packed.error());
    }
    const KmbCallOptions call = internal::call_options(options.timeout);
    return start<AppendResult>(
        [count = events.size()](KmbCompletion &completion) {
          return AppendResult{completion.values[0], count, internal::time_of(completion.values[2]),
                              completion.values[1]};
        },
        [&](KmbQueue *queue, auto... end) {
          return submit(queue, *expected, packed->data().data(), packed->data().size(),
                        packed->lengths(), events.size(), packed->attributes(), &call, end...);
        });
  }

  template <typename Submit>
  Call<Verification> verify_by(Submit submit, StreamId stream, const CallOptions &options) {
    return request<Verification>(
        options,
        [](KmbCompletion &completion) {
          return internal::verification(*static_cast<KmbVerification *>(completion.result));
        },
        [&](KmbQueue *queue, auto... end) { return submit(client_, queue, stream.value, end...); });
  }

  KmbClient *client_;
  std::shared_ptr<internal::Queue> queue_;
};

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
