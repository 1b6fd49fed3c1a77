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

namespace kimberlite {
inline namespace KIMBERLITE_MODE {

/// The asynchronous calls of a client: thousands can be pending, without needing threads.
///
/// It has the calls of `Client`, except for connecting and closing, which the client does, and
/// `events` and `events_filtered`, which send no request. Arguments are copied before a call
/// returns. Appends from one thread to one stream happen in the order of the calls.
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
    const auto shared = std::make_shared<internal::Queue>(queue);
    const bool is_acting = client.handle_ && client.handle_->connected;
    AsyncClient made(client.get(), is_acting ? client.handle_ : nullptr, shared,
                     std::make_shared<const internal::QueueOwner>(shared));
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
    return Failures::give(
        Result<AsyncClient>(AsyncClient((*acting)->client.get(), *acting, queue_, owner_)));
  }

  /// It can be moved.
  AsyncClient(AsyncClient &&) noexcept = default;
  /// Closes this object first.
  AsyncClient &operator=(AsyncClient &&other) noexcept {
    if (this != &other) {
      const AsyncClient old(std::move(*this));
      client_ = other.client_;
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

  /// Appends to several streams, all or nothing; see `Client::transact`.
  Call<TransactResult> transact(const std::vector<StreamAppend> &appends,
                                const std::vector<Unchanged> &unchanged = {},
                                const CallOptions &options = {}) {
    return transact_by(internal::PackedTransaction::of(std::nullopt, appends, unchanged), options);
  }

  /// Settles a transaction whose outcome is unknown; see `Client::transact_with_key`.
  Call<TransactResult> transact_with_key(const AppendKey &key,
                                         const std::vector<StreamAppend> &appends,
                                         const std::vector<Unchanged> &unchanged = {},
                                         const CallOptions &options = {}) {
    return transact_by(internal::PackedTransaction::of(key, appends, unchanged), options);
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

  /// `read` for the events that pass a filter; see `Client::read_filtered`.
  Call<Page> read_filtered(StreamId stream, const Filter &filter, const ReadOptions &options = {}) {
    const KmbCallOptions call =
        internal::call_options(options.timeout, options.min_position, options.stale);
    return filtered<Page, KmbPage>(internal::PackedFilter::of(filter),
                                   [&](KmbQueue *queue, const KmbFilter *raw, auto... end) {
                                     return kmb_submit_read_filtered(
                                         client_, queue, stream.value, options.from_offset, raw,
                                         options.max_events, options.max_bytes, &call, end...);
                                   });
  }

  /// `subscribe` for the events that pass a filter.
  Call<Subscription> subscribe_filtered(StreamId stream, const Filter &filter,
                                        Offset from_offset = 0, const CallOptions &options = {}) {
    const KmbCallOptions call = internal::call_options(options.timeout);
    return filtered<Subscription, KmbSubscription>(
        internal::PackedFilter::of(filter),
        [&](KmbQueue *queue, const KmbFilter *raw, auto... end) {
          return kmb_submit_subscribe_filtered(client_, queue, stream.value, from_offset, raw,
                                               &call, end...);
        });
  }

  /// Delivers the events of all streams in one order; see `Client::follow`.
  Call<Subscription> follow(const FollowOptions &options = {}) {
    const KmbCallOptions call = internal::call_options(options.timeout);
    const KmbPlace from = internal::raw_place(options.from);
    return filtered<Subscription, KmbSubscription>(
        internal::PackedFilter::of(options),
        [&](KmbQueue *queue, const KmbFilter *raw, auto... end) {
          return kmb_submit_follow(client_, queue, &from, raw, &call, end...);
        });
  }

  /// Follows from the place that the database keeps under a name; see `Client::reader`.
  Call<NamedReader> reader(std::string_view name, const FollowOptions &options = {}) {
    const KmbCallOptions call = internal::call_options(options.timeout);
    return filtered<NamedReader, KmbSubscription>(
        internal::PackedFilter::of_reader(options),
        [&](KmbQueue *queue, const KmbFilter *raw, auto... end) {
          return kmb_submit_named_reader_open(client_, queue, name.data(), name.size(),
                                              options.from.position, raw, &call, end...);
        });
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
    const KmbPlace raw = internal::raw_place(place);
    return request<void>(options, nullptr, [&](KmbQueue *queue, auto... end) {
      return kmb_submit_named_reader_commit(named.get(), queue, &raw, end...);
    });
  }

  /// Lists the tenant's named readers by name, with how far each is behind.
  Call<std::vector<ReaderInfo>> readers(const CallOptions &options = {}) {
    return request<std::vector<ReaderInfo>>(
        options,
        [](KmbCompletion &completion) {
          return internal::reader_infos(internal::taken<KmbReaderList>(completion));
        },
        [&](KmbQueue *queue, auto... end) {
          return kmb_submit_list_readers(client_, queue, end...);
        });
  }

  /// Forgets a named reader, if there is one, so that it begins anew. Its owner gets READER_TAKEN.
  Call<void> delete_reader(std::string_view name, const CallOptions &options = {}) {
    return request<void>(options, nullptr, [&](KmbQueue *queue, auto... end) {
      return kmb_submit_delete_reader(client_, queue, name.data(), name.size(), end...);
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
  AsyncClient(KmbClient *client, internal::SharedClient acting,
              std::shared_ptr<internal::Queue> queue,
              std::shared_ptr<const internal::QueueOwner> owner) noexcept
      : client_(client),
        acting_(std::move(acting)),
        queue_(std::move(queue)),
        owner_(std::move(owner)) {}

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

  Call<TransactResult> transact_by(const Result<internal::PackedTransaction> &transaction,
                                   const CallOptions &options) {
    if (!transaction) {
      return refused<TransactResult>(transaction.error());
    }
    const KmbCallOptions call = internal::call_options(options.timeout);
    return start<TransactResult>(
        [](KmbCompletion &completion) {
          return internal::transact_result(internal::taken<KmbTransacted>(completion));
        },
        [&](KmbQueue *queue, std::uint64_t tag, std::uint64_t *id, KmbDetail **detail) {
          return transaction->pass([&](auto... arguments) {
            return kmb_submit_transact(client_, queue, arguments..., &call, tag, id, detail);
          });
        });
  }

  /// Starts a call that takes a filter, which `submit` gets after the queue.
  template <typename T, typename Raw, typename Submit>
  Call<T> filtered(const Result<internal::PackedFilter> &filter, Submit submit) {
    if (!filter) {
      return refused<T>(filter.error());
    }
    const KmbFilter raw = filter->raw();
    return start<T>([](KmbCompletion &completion) { return T(internal::taken<Raw>(completion)); },
                    [&](KmbQueue *queue, auto... end) { return submit(queue, &raw, end...); });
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
  /// Keeps `client_` if that acts for a person. A connected one belongs to its Client alone.
  internal::SharedClient acting_;
  std::shared_ptr<internal::Queue> queue_;
  std::shared_ptr<const internal::QueueOwner> owner_;
};

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
