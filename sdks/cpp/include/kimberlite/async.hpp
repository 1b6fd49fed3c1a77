#pragma once

#include <kimberlite-ffi.h>

#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>
#include <utility>
#include <vector>

#include "call.hpp"
#include "client.hpp"
#include "next_task.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {

/// The asynchronous calls of a client: thousands can be pending, without needing threads.
///
/// It has the calls of `Client`, except for connecting and closing, which the client does, and
/// `events`, which sends no request. Arguments are copied before a call
/// returns. Appends from one thread to one stream happen in the order of the calls.
class AsyncClient : public AdminCalls<AsyncClient> {
  /// Returns a function that submits a packed request. It comes first because its type is deduced.
  template <typename T, typename Submit>
  auto sender(Submit submit, typename internal::Pending<T>::Decode decode) {
    return [this, submit, decode = std::move(decode)](auto... arguments) {
      return this->start<T>(
          decode, [&](KmbQueue *queue, std::uint64_t tag, std::uint64_t *id, KmbDetail **detail) {
            return submit(client_, queue, arguments..., tag, id, detail);
          });
    };
  }

  template <typename T>
  auto opener(const StateCallback &on_state) {
    return sender<T>(kmb_submit_subscription_open,
                     [closed = closed_, on_state](KmbCompletion &completion) {
                       return T(internal::taken<KmbSubscription>(completion), closed, on_state);
                     });
  }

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
    const auto shared = std::make_shared<internal::Queue>(queue);
    const bool is_acting = client.handle_ && client.handle_->connected;
    AsyncClient made(client.get(), client.closed_flag(), is_acting ? client.handle_ : nullptr,
                     shared, std::make_shared<const internal::QueueOwner>(shared));
    if (!polled) {
      made.queue_->start_thread();
    }
    return Failures::give(Result<AsyncClient>(std::move(made)));
  }

  /// Returns this client on behalf of a person; see `Client::acting_for`. Both share one thread or
  /// descriptor, and their calls go on until the last of them is destroyed. Errors arrive as from a
  /// Client; `acting_for<kimberlite::Returns>` always returns a Result.
  template <typename Failures = internal::DefaultFailures>
  typename Failures::template Returned<AsyncClient> acting_for(
      std::string_view user, std::string_view purpose = {}) const {
    const Result<internal::SharedClient> acting =
        queue_ ? internal::acting_for(client_, acting_, user, purpose) : internal::Queue::closed();
    if (!acting) {
      return Failures::give(Result<AsyncClient>(acting.error()));
    }
    return Failures::give(Result<AsyncClient>(
        AsyncClient((*acting)->client.get(), closed_, *acting, queue_, owner_)));
  }

  /// It can be moved.
  AsyncClient(AsyncClient &&) noexcept = default;
  /// Closes this object first.
  AsyncClient &operator=(AsyncClient &&other) noexcept {
    if (this != &other) {
      const AsyncClient old(std::move(*this));
      client_ = other.client_;
      closed_ = std::move(other.closed_);
      acting_ = std::move(other.acting_);
      queue_ = std::move(other.queue_);
      owner_ = std::move(other.owner_);
    }
    return *this;
  }
  /// Cancels pending calls, and returns after notifying their callers. If clients from `acting_for`
  /// share the calls, the last one does that.
  ~AsyncClient() = default;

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
  template <typename = void>
  Call<StreamId> create_stream(std::string_view name, DataClass data_class,
                               const CreateStreamOptions &options = {}) {
    return request<StreamId>(
        {options.timeout}, [](KmbCompletion &completion) { return StreamId{completion.values[0]}; },
        [&](KmbQueue *queue, auto... end) {
          return kmb_submit_stream_create(client_, queue, name.data(), name.size(),
                                          static_cast<std::uint8_t>(data_class),
                                          options.exact_name ? KMB_CREATE_EXACT_NAME : 0U, end...);
        });
  }

  /// `create_stream` with only a deadline: `client.create_stream(name, data_class, {5s})`. The
  /// other overload is a template, so that `{}` selects this one instead of being ambiguous.
  Call<StreamId> create_stream(std::string_view name, DataClass data_class,
                               const CallOptions &options) {
    return create_stream(name, data_class, CreateStreamOptions{false, options.timeout});
  }

  /// Appends events, all or none; completes once they are durable.
  Call<AppendResult> append(StreamId stream, const Batch &events,
                            const WriteOptions &options = {}) {
    return append_to(internal::StreamArgument(stream), events, options);
  }

  /// `append` by stream name. The client caches the name's id.
  Call<AppendResult> append_named(std::string_view name, const Batch &events,
                                  const WriteOptions &options = {}) {
    return append_to(internal::StreamArgument(name), events, options);
  }

  /// Appends to several streams, all or nothing; see `Client::transact`.
  Call<TransactResult> transact(const std::vector<StreamAppend> &appends,
                                const std::vector<Unchanged> &unchanged = {},
                                const WriteOptions &options = {}) {
    const auto decode = [](KmbCompletion &completion) {
      return internal::transact_result(internal::taken<KmbTransacted>(completion));
    };
    return started(internal::pass_transaction<Call<TransactResult>>(
        appends, unchanged, options, sender<TransactResult>(kmb_submit_transact_with, decode)));
  }

  /// Reads one page; see `Client::read`.
  Call<Page> read(StreamId stream, const PageOptions &options = {}) {
    return read_from(internal::StreamArgument(stream), options);
  }

  /// `read` by stream name. The client caches the name's id.
  Call<Page> read_named(std::string_view name, const PageOptions &options = {}) {
    return read_from(internal::StreamArgument(name), options);
  }

  /// Delivers a stream's existing events, then each new event as it is committed.
  Call<Subscription> subscribe(StreamId stream, const SubscribeOptions &options = {}) {
    return started(internal::pass_subscribe<Call<Subscription>>(
        internal::StreamArgument(stream), options, opener<Subscription>(options.on_state)));
  }

  /// `subscribe` by stream name. The client caches the name's id.
  Call<Subscription> subscribe_named(std::string_view name, const SubscribeOptions &options = {}) {
    return started(internal::pass_subscribe<Call<Subscription>>(
        internal::StreamArgument(name), options, opener<Subscription>(options.on_state)));
  }

  /// Delivers the events of all streams in one order; see `Client::follow`.
  Call<Subscription> follow(const FollowOptions &options = {}) {
    return started(internal::pass_follow<Call<Subscription>>(
        std::nullopt, options, opener<Subscription>(options.on_state)));
  }

  /// Follows from the place that the database stores under a name; see `Client::reader`.
  Call<NamedReader> reader(std::string_view name, const FollowOptions &options = {}) {
    return started(internal::pass_follow<Call<NamedReader>>(name, options,
                                                            opener<NamedReader>(options.on_state)));
  }

  /// Stores that a named reader has handled an event and all before it.
  template <typename Failures>
  Call<void> commit(BasicNamedReader<Failures> &named, const Event &event,
                    const CallOptions &options = {}) {
    const std::optional<Place> place = event.place_after();
    return place ? commit(named, *place, options) : refused<void>(internal::event_without_place());
  }

  /// Stores that a named reader has handled all events before a place.
  template <typename Failures>
  Call<void> commit(BasicNamedReader<Failures> &named, const Place &place,
                    const CallOptions &options = {}) {
    if (!queue_ || !named.buffer()) {
      return refused<void>(queue_ ? internal::moved_from() : internal::Queue::closed());
    }
    const KmbPlace raw = internal::raw_place(place);
    const KmbCallOptions call = internal::call_options(options.timeout);
    const auto submit = [&](KmbQueue *queue, auto... end) {
      return kmb_submit_named_reader_commit(named.get(), queue, &raw, &call, end...);
    };
    return Call<void>(queue_->start<void>(nullptr, submit,
                                          [buffer = named.buffer()] { buffer->commit_failed(); }));
  }

  /// Returns the next events of a subscription, or nothing if none arrive in time. The subscription
  /// must live until then.
  template <typename Failures>
  Call<std::optional<Page>> next(BasicSubscription<Failures> &subscription,
                                 std::chrono::milliseconds timeout = forever) {
    return next_of<Page>(subscription.buffer(), timeout);
  }

  /// Returns the next page of a stream, or nothing at its end. The events object must live until
  /// then.
  template <typename Failures>
  Call<std::optional<Page>> next(BasicEvents<Failures> &events) {
    return next_of<Page>(events.buffer(), forever);
  }

  /// Returns the next rows of a query, or nothing after the last. The cursor must live until then.
  template <typename Failures>
  Call<std::optional<QueryResult>> next(BasicCursor<Failures> &cursor) {
    return next_of<QueryResult>(cursor.buffer(), forever);
  }

  /// Runs one SELECT statement over the newest state, or as of a moment in the past.
  Call<QueryResult> query(std::string_view sql, const Params &params = {},
                          const QueryOptions &options = {}, At at = At::now()) {
    return run<QueryResult, KmbQueryResult>(kmb_submit_query, sql, params, options, at);
  }

  /// Runs one SELECT statement and returns its rows in batches, for results of any size.
  Call<Cursor> query_cursor(std::string_view sql, const Params &params = {},
                            const QueryOptions &options = {}, At at = At::now()) {
    return run<Cursor, KmbCursor>(kmb_submit_query_cursor, sql, params, options, at, closed_);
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

 private:
  friend class AdminCalls<AsyncClient>;

  AsyncClient(KmbClient *client, internal::ClosedFlag closed, internal::SharedClient acting,
              std::shared_ptr<internal::Queue> queue,
              std::shared_ptr<const internal::QueueOwner> owner) noexcept
      : client_(client),
        closed_(std::move(closed)),
        acting_(std::move(acting)),
        queue_(std::move(queue)),
        owner_(std::move(owner)) {}

  static StreamInfo first_stream(KmbCompletion &completion) {
    return internal::take_stream_info(internal::taken<KmbStreamList>(completion));
  }

  /// Starts a call whose only option is a deadline.
  template <typename T, typename Submit>
  Call<T> request(const CallOptions &options, typename internal::Pending<T>::Decode decode,
                  Submit submit) {
    const KmbCallOptions call = internal::call_options(options.timeout);
    return start<T>(std::move(decode),
                    [&](KmbQueue *queue, auto... end) { return submit(queue, &call, end...); });
  }

  template <typename T>
  Call<T> invoke(std::uint32_t number, const internal::RecordWriter &arguments, Timeout timeout,
                 T (*decode)(internal::RecordReader)) {
    return request<T>(
        {timeout},
        [decode](KmbCompletion &completion) {
          return internal::take_record(internal::taken<KmbRecord>(completion), decode);
        },
        [&](KmbQueue *queue, auto... end) {
          return kmb_submit_invoke(client_, queue, number, arguments.data(), arguments.size(),
                                   end...);
        });
  }

  template <typename Items>
  Call<std::optional<Items>> next_of(std::shared_ptr<internal::Buffer<Items>> buffer,
                                     std::chrono::milliseconds timeout) {
    using Next = std::optional<Items>;
    if (!queue_ || !buffer) {
      return refused<Next>(queue_ ? internal::moved_from() : internal::Queue::closed());
    }
    return Call<Next>(
        std::make_shared<internal::NextTask<Items>>(std::move(buffer), queue_, timeout));
  }

  template <typename T, typename Raw, typename Submit, typename... More>
  Call<T> run(Submit submit, std::string_view sql, const Params &params,
              const QueryOptions &options, At at, const More &...more) {
    const Result<std::vector<KmbQueryParam>> raw = internal::raw_params(params);
    if (!raw) {
      return refused<T>(raw.error());
    }
    const KmbCallOptions call =
        internal::call_options(options.timeout, options.min_position, options.stale);
    return start<T>(
        [more...](KmbCompletion &completion) {
          return T(internal::taken<Raw>(completion), more...);
        },
        [&](KmbQueue *queue, auto... end) {
          return submit(client_, queue, sql.data(), sql.size(), raw->data(), raw->size(), at.kind(),
                        at.value(), &call, end...);
        });
  }

  template <typename T, typename Submit>
  Call<T> start(typename internal::Pending<T>::Decode decode, Submit submit) {
    // A moved-from object has no queue.
    return queue_ ? Call<T>(queue_->start<T>(std::move(decode), submit))
                  : refused<T>(internal::Queue::closed());
  }

  template <typename T>
  static Call<T> refused(const Error &error) {
    auto failed = std::make_shared<internal::Pending<T>>();
    failed->fail(error);
    return Call<T>(std::move(failed));
  }

  /// Reports an invalid argument through the call, like any other error.
  template <typename T>
  static Call<T> started(Result<Call<T>> call) {
    return call ? *std::move(call) : refused<T>(call.error());
  }

  Call<AppendResult> append_to(internal::StreamArgument stream, const Batch &events,
                               const WriteOptions &options) {
    const auto decode = [count = events.size()](KmbCompletion &completion) {
      const auto repeat = reinterpret_cast<std::uintptr_t>(completion.result);
      return AppendResult{completion.values[0], count, internal::time_of(completion.values[2]),
                          completion.values[1], static_cast<Repeat>(repeat)};
    };
    return started(internal::pass_append<Call<AppendResult>>(
        stream, events, options, sender<AppendResult>(kmb_submit_stream_append, decode)));
  }

  Call<Page> read_from(internal::StreamArgument stream, const PageOptions &options) {
    const auto decode = [](KmbCompletion &completion) {
      return Page(internal::taken<KmbPage>(completion));
    };
    return started(internal::pass_read<Call<Page>>(stream, options, KMB_READ_EVENTS,
                                                   sender<Page>(kmb_submit_stream_read, decode)));
  }

  KmbClient *client_;
  internal::ClosedFlag closed_;
  /// Keeps `client_` if that acts for a person. A connected one belongs to its Client alone.
  internal::SharedClient acting_;
  std::shared_ptr<internal::Queue> queue_;
  std::shared_ptr<const internal::QueueOwner> owner_;
};

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
