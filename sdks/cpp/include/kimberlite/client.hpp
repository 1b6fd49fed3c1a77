#pragma once

#include <kimberlite-ffi.h>

#include <chrono>
#include <cstdint>
#include <cstring>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

#include "admin.hpp"
#include "bytes.hpp"
#include "call_options.hpp"
#include "client_handle.hpp"
#include "error.hpp"
#include "feeds.hpp"
#include "filter.hpp"
#include "named_reader.hpp"
#include "page.hpp"
#include "param.hpp"
#include "requests.hpp"
#include "rows.hpp"
#include "transaction.hpp"
#include "types.hpp"
#include "worker.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {

namespace internal {

/// Copies the only stream of a list, and frees the list.
inline StreamInfo take_stream_info(KmbStreamList *list) {
  const std::unique_ptr<KmbStreamList, Freed<kmb_stream_list_free>> owned(list);
  const KmbStreamInfo &info = *list->streams;
  StreamInfo made;
  made.stream_id = StreamId{info.stream_id};
  made.name = std::string(info.name, info.name_len);
  made.data_class = static_cast<DataClass>(info.data_class);
  made.next_offset = info.next_offset;
  made.created = time_of(info.created_ns);
  made.last_timestamp = time_of(info.last_timestamp_ns);
  made.data_bytes = info.data_bytes;
  std::memcpy(made.head.bytes.data(), info.head, made.head.bytes.size());
  return made;
}

/// Converts a program's options to those of the library.
inline Result<std::unique_ptr<KmbOptions, Freed<kmb_options_free>>> raw_options(
    const Options &options) {
  // Any other function may have different arguments in another version.
  if (const std::uint32_t found = kmb_abi_version(); found != KMB_ABI_VERSION) {
    return Error(ErrorCode::VersionMismatch,
                 "these headers need version " + std::to_string(KMB_ABI_VERSION) +
                     " of the C ABI, but the library has " + std::to_string(found) +
                     "; use the headers and the library of the same version");
  }
  KmbOptions *made = nullptr;
  KmbDetail *detail = nullptr;
  KmbError error = kmb_options_new(&made, &detail);
  std::unique_ptr<KmbOptions, Freed<kmb_options_free>> owned(made);
  for (const std::string &address : options.addresses) {
    if (error == KMB_OK) {
      error = kmb_options_add_address(made, address.data(), address.size(), &detail);
    }
  }
  if (error == KMB_OK) {
    error = kmb_options_set_tenant(made, options.tenant_id, &detail);
  }
  if (error == KMB_OK) {
    const std::string &token = options.auth_token;
    error = kmb_options_set_auth_token(made, token.data(), token.size(), &detail);
  }
  Options::each(options, [&](std::string_view name, const auto &value) {
    if (error != KMB_OK) {
      return;
    }
    using Value = std::decay_t<decltype(value)>;
    if constexpr (std::is_same_v<Value, std::string>) {
      error = kmb_options_set_string(made, name.data(), name.size(), value.data(), value.size(),
                                     &detail);
    } else if constexpr (std::is_same_v<Value, bool>) {
      const std::string_view text = value ? "true" : "false";
      error =
          kmb_options_set_string(made, name.data(), name.size(), text.data(), text.size(), &detail);
    } else if constexpr (std::is_same_v<Value, std::chrono::milliseconds>) {
      error = kmb_options_set_u64(made, name.data(), name.size(), milliseconds(value), &detail);
    } else {
      error = kmb_options_set_u64(made, name.data(), name.size(), value, &detail);
    }
  });
  if (error == KMB_OK && options.client_name.empty()) {
    constexpr std::string_view option = "client_name";
    constexpr std::string_view own = "kimberlite-cpp";
    error =
        kmb_options_set_string(made, option.data(), option.size(), own.data(), own.size(), &detail);
  }
  if (error != KMB_OK) {
    return Error::take(error, detail);
  }
  return owned;
}

}  // namespace internal

class AsyncClient;

/// A connection to a database, on a server or embedded in this process. One is enough for a
/// program: all threads can call it at the same time. It can be moved, but not copied, and is
/// closed at the end of its scope, or of the last client from its `acting_for`.
///
/// `Client` throws errors, and `TryClient` returns a Result from each call. In a program without
/// exceptions, both return results.
template <typename Failures>
class BasicClient : public AdminCalls<BasicClient<Failures>> {
 public:
  /// What a call returns: its value, or a Result.
  template <typename T>
  using Returned = typename Failures::template Returned<T>;
  /// The events of a stream, for a loop.
  using Events = BasicEvents<Failures>;
  /// The live events of a stream.
  using Subscription = BasicSubscription<Failures>;
  /// The rows of a query, read in batches.
  using Cursor = BasicCursor<Failures>;
  /// A subscription whose place the database keeps.
  using NamedReader = BasicNamedReader<Failures>;
  /// A member of a worker group.
  using Worker = BasicWorker<Failures>;

  /// It can be moved.
  BasicClient(BasicClient &&) noexcept = default;
  /// It can be moved.
  BasicClient &operator=(BasicClient &&) noexcept = default;

  /// Connects to the first address that responds, within `options.connect_timeout`.
  static Returned<BasicClient> connect(const Options &options) {
    auto raw = internal::raw_options(options);
    if (!raw) {
      return Failures::give(Result<BasicClient>(raw.error()));
    }
    KmbClient *client = nullptr;
    KmbDetail *detail = nullptr;
    const KmbError error = kmb_connect(raw->get(), &client, &detail);
    return finish(error, detail, [&] { return BasicClient(internal::share(client)); });
  }

  /// Returns this client on behalf of a person, whose name and purpose are recorded with what it
  /// writes, and in `_audit` with what it reads. It shares the connections and sends nothing, so a
  /// service can make one for each request. Closing or destroying it ends no call or subscription;
  /// `close` of the connected client ends its calls too.
  Returned<BasicClient> acting_for(std::string_view user, std::string_view purpose = {}) const {
    Result<internal::SharedClient> acting = internal::acting_for(get(), handle_, user, purpose);
    return Failures::give(acting ? Result<BasicClient>(BasicClient(*std::move(acting)))
                                 : Result<BasicClient>(acting.error()));
  }

  /// Ends every pending call with CLOSED, and returns when connections and databases are closed.
  /// The error is TIMEOUT if the database needs longer; it then finishes in the background. Closing
  /// it again does nothing.
  Returned<void> close(
      std::chrono::milliseconds timeout = std::chrono::milliseconds(KMB_CLOSE_TIMEOUT_MS)) {
    if (handle_) {
      handle_->mark_closed();
    }
    KmbDetail *detail = nullptr;
    const KmbError error = kmb_client_close(get(), internal::milliseconds(timeout), &detail);
    return finish(error, detail);
  }

  /// Creates a stream, or returns the id of the existing one with the same name and class.
  template <typename = void>
  Returned<StreamId> create_stream(std::string_view name, DataClass data_class,
                                   const CreateStreamOptions &options = {}) {
    const KmbCallOptions call = internal::call_options(options.timeout);
    StreamId id;
    KmbDetail *detail = nullptr;
    const KmbError error = kmb_stream_create(
        get(), name.data(), name.size(), static_cast<std::uint8_t>(data_class),
        options.exact_name ? KMB_CREATE_EXACT_NAME : 0U, &call, &id.value, &detail);
    return finish(error, detail, [&] { return id; });
  }

  /// `create_stream` with only a deadline: `client.create_stream(name, data_class, {5s})`. The
  /// other overload is a template, so that `{}` selects this one instead of being ambiguous.
  Returned<StreamId> create_stream(std::string_view name, DataClass data_class,
                                   const CallOptions &options) {
    return create_stream(name, data_class, CreateStreamOptions{false, options.timeout});
  }

  /// Appends events, all or none, and returns once they are durable.
  ///
  /// If a connection is lost, the library may send a batch again; it is still appended only once.
  /// If the outcome remains unknown, the error has an `append_key()` for `WriteOptions::key`.
  Returned<AppendResult> append(StreamId stream, const Batch &events,
                                const WriteOptions &options = {}) {
    return append_to(internal::StreamArgument(stream), events, options);
  }

  /// `append` by stream name. The client caches the name's id.
  Returned<AppendResult> append_named(std::string_view name, const Batch &events,
                                      const WriteOptions &options = {}) {
    return append_to(internal::StreamArgument(name), events, options);
  }

  /// Appends to several streams, all or nothing, if every expected offset and condition holds.
  /// Otherwise the error is OFFSET_MISMATCH, whose `value()` is that stream's next offset:
  /// `client.transact({{from, {"-30"}, 4}, {to, {"+30"}}}, {{frozen, 0}})`.
  Returned<TransactResult> transact(const std::vector<StreamAppend> &appends,
                                    const std::vector<Unchanged> &unchanged = {},
                                    const WriteOptions &options = {}) {
    return Failures::give(internal::pass_transaction<TransactResult>(
        appends, unchanged, options,
        sender<KmbTransacted *>(kmb_transact_with, internal::transact_result)));
  }

  /// Reads one page, which is empty only if no event remains. The next read continues at its
  /// `resume_offset()`.
  Returned<Page> read(StreamId stream, const PageOptions &options = {}) {
    return read_from(internal::StreamArgument(stream), options);
  }

  /// `read` by stream name. The client caches the name's id.
  Returned<Page> read_named(std::string_view name, const PageOptions &options = {}) {
    return read_from(internal::StreamArgument(name), options);
  }

  /// Returns the events up to the end of the stream, which are read page by page:
  /// `for (const auto event : client.events(visits))`.
  Returned<Events> events(StreamId stream, const PageOptions &options = {}) {
    return events_of(internal::StreamArgument(stream), options);
  }

  /// `events` by stream name. The client caches the name's id.
  Returned<Events> events_named(std::string_view name, const PageOptions &options = {}) {
    return events_of(internal::StreamArgument(name), options);
  }

  /// Delivers a stream's existing events, then each new event as it is committed:
  /// `for (const auto event : client.subscribe(visits))`.
  Returned<Subscription> subscribe(StreamId stream, const SubscribeOptions &options = {}) {
    return Failures::give(internal::pass_subscribe<Subscription>(
        internal::StreamArgument(stream), options, opener<Subscription>(options.on_state)));
  }

  /// `subscribe` by stream name. The client caches the name's id.
  Returned<Subscription> subscribe_named(std::string_view name,
                                         const SubscribeOptions &options = {}) {
    return Failures::give(internal::pass_subscribe<Subscription>(
        internal::StreamArgument(name), options, opener<Subscription>(options.on_state)));
  }

  /// Delivers the events of all streams, including streams that are created later, in one order: by
  /// position, stream and offset.
  Returned<Subscription> follow(const FollowOptions &options = {}) {
    return Failures::give(internal::pass_follow<Subscription>(
        std::nullopt, options, opener<Subscription>(options.on_state)));
  }

  /// Follows from the place that the database stores under a name. A reader has one owner at a
  /// time: this waits until another has left, and fails with READER_TAKEN at the deadline.
  Returned<NamedReader> reader(std::string_view name, const FollowOptions &options = {}) {
    return Failures::give(
        internal::pass_follow<NamedReader>(name, options, opener<NamedReader>(options.on_state)));
  }

  /// Joins a worker group, whose members share the selected events. The worker keeps its share
  /// until it is stopped or destroyed, so call its `consume` next.
  Returned<Worker> worker(std::string_view group, const FollowOptions &selection = {},
                          const WorkerOptions &options = {}) {
    const auto join = [&](const KmbSubscribeOptions *reader, const KmbCallOptions *call) {
      const KmbSubscribeOptions raw = internal::pack_worker(*reader, options);
      return opener<Worker>(selection.on_state, options.batch_size != 0)(&raw, call);
    };
    return Failures::give(internal::pass_follow<Worker>(group, selection, join));
  }

  /// Joins a worker group for `consume_batches`. It is `worker` with a default `batch_size` of 100.
  Returned<Worker> batch_worker(std::string_view group, const FollowOptions &selection = {},
                                WorkerOptions options = {}) {
    options.batch_size = options.batch_size == 0 ? KMB_DEFAULT_BATCH_SIZE : options.batch_size;
    return worker(group, selection, options);
  }

  /// Runs one SELECT statement; each stream is a table with columns `id`, `timestamp` and `data`.
  Returned<QueryResult> query(std::string_view sql, const Params &params = {},
                              const QueryOptions &options = {}) {
    return query_at(At::now(), sql, params, options);
  }

  /// Runs one SELECT statement over the streams as they were at a moment in the past.
  Returned<QueryResult> query_at(At at, std::string_view sql, const Params &params = {},
                                 const QueryOptions &options = {}) {
    return run<QueryResult, KmbQueryResult>(kmb_query, at, sql, params, options);
  }

  /// Runs one SELECT statement and returns its rows in batches, for results of any size.
  Returned<Cursor> query_cursor(std::string_view sql, const Params &params = {},
                                const QueryOptions &options = {}, At at = At::now()) {
    return run<Cursor, KmbCursor>(kmb_query_cursor, at, sql, params, options, closed_flag());
  }

  /// Returns information about a stream, given its id.
  Returned<StreamInfo> stream_info(StreamId stream, const CallOptions &options = {}) {
    const KmbCallOptions call = internal::call_options(options.timeout);
    KmbStreamList *list = nullptr;
    KmbDetail *detail = nullptr;
    const KmbError error = kmb_stream_info(get(), stream.value, &call, &list, &detail);
    return finish(error, detail, [&] { return internal::take_stream_info(list); });
  }

  /// Returns information about a stream, given its name, in which the case of ASCII letters does
  /// not matter.
  Returned<StreamInfo> stream_by_name(std::string_view name, const CallOptions &options = {}) {
    const KmbCallOptions call = internal::call_options(options.timeout);
    KmbStreamList *list = nullptr;
    KmbDetail *detail = nullptr;
    const KmbError error =
        kmb_stream_by_name(get(), name.data(), name.size(), &call, &list, &detail);
    return finish(error, detail, [&] { return internal::take_stream_info(list); });
  }

  /// The client for functions of the C ABI; this object still owns it.
  KmbClient *get() const noexcept { return handle_ ? handle_->client.get() : nullptr; }

 private:
  friend class AsyncClient;
  friend class AdminCalls<BasicClient>;

  explicit BasicClient(internal::SharedClient handle) noexcept : handle_(std::move(handle)) {}

  /// Returns the result of `make`, or the error.
  template <typename Make>
  static auto finish(KmbError error, KmbDetail *detail, Make make) {
    using T = decltype(make());
    return Failures::give(error == KMB_OK ? Result<T>(make())
                                          : Result<T>(Error::take(error, detail)));
  }

  static Returned<void> finish(KmbError error, KmbDetail *detail) {
    return Failures::give(error == KMB_OK ? Result<void>()
                                          : Result<void>(Error::take(error, detail)));
  }

  internal::ClosedFlag closed_flag() const { return handle_ ? handle_->closed : nullptr; }

  /// Returns a function that sends a packed request, and decodes its output.
  template <typename Output, typename Function, typename Decode>
  auto sender(Function function, Decode decode) const {
    using T = std::invoke_result_t<Decode, Output>;
    return [client = get(), function, decode](auto... arguments) {
      Output output{};
      KmbDetail *detail = nullptr;
      const KmbError error = function(client, arguments..., &output, &detail);
      return error == KMB_OK ? Result<T>(decode(output)) : Result<T>(Error::take(error, detail));
    };
  }

  template <typename T, typename... More>
  auto opener(const StateCallback &on_state, More... more) const {
    return sender<KmbSubscription *>(kmb_subscription_open,
                                     [this, &on_state, more...](KmbSubscription *raw) {
                                       return T(raw, closed_flag(), on_state, more...);
                                     });
  }

  template <typename T, typename Raw, typename Query, typename... More>
  Returned<T> run(Query function, At at, std::string_view sql, const Params &params,
                  const QueryOptions &options, const More &...more) {
    const Result<std::vector<KmbQueryParam>> values = internal::raw_params(params);
    if (!values) {
      return Failures::give(Result<T>(values.error()));
    }
    const KmbCallOptions call =
        internal::call_options(options.timeout, options.min_position, options.stale);
    Raw *raw = nullptr;
    KmbDetail *detail = nullptr;
    const KmbError error = function(get(), sql.data(), sql.size(), values->data(), values->size(),
                                    at.kind(), at.value(), &call, &raw, &detail);
    return finish(error, detail, [&] { return T(raw, more...); });
  }

  template <typename T>
  Returned<T> invoke(std::uint32_t number, const internal::RecordWriter &arguments, Timeout timeout,
                     [[maybe_unused]] T (*decode)(internal::RecordReader)) {
    const KmbCallOptions call = internal::call_options(timeout);
    KmbRecord *record = nullptr;
    KmbDetail *detail = nullptr;
    const KmbError error =
        kmb_invoke(get(), number, arguments.data(), arguments.size(), &call, &record, &detail);
    if constexpr (std::is_void_v<T>) {
      kmb_record_free(record);
      return finish(error, detail);
    } else {
      return finish(error, detail, [&] { return internal::take_record(record, decode); });
    }
  }

  Returned<AppendResult> append_to(internal::StreamArgument stream, const Batch &events,
                                   const WriteOptions &options) {
    const auto decode = [](const KmbAppended &done) {
      return AppendResult{done.first_offset, done.count, internal::time_of(done.timestamp_ns),
                          done.position, static_cast<Repeat>(done.reserved)};
    };
    return Failures::give(internal::pass_append<AppendResult>(
        stream, events, options, sender<KmbAppended>(kmb_stream_append, decode)));
  }

  Returned<Page> read_from(internal::StreamArgument stream, const PageOptions &options) {
    return Failures::give(internal::pass_read<Page>(
        stream, options, KMB_READ_EVENTS,
        sender<KmbPage *>(kmb_stream_read, [](KmbPage *page) { return Page(page); })));
  }

  Returned<Events> events_of(internal::StreamArgument stream, const PageOptions &options) {
    const auto decode = [this](KmbReader *raw) { return Events(raw, closed_flag()); };
    return Failures::give(internal::pass_read<Events>(
        stream, options, KMB_PAGE_EVENTS, sender<KmbReader *>(kmb_reader_open, decode)));
  }

  internal::SharedClient handle_;
};

#if KIMBERLITE_EXCEPTIONS
/// A client whose calls throw errors.
using Client = BasicClient<Throws>;
#else
/// A client whose calls return a Result, because this program has no exceptions.
using Client = BasicClient<Returns>;
#endif

/// A client whose calls return a Result.
using TryClient = BasicClient<Returns>;

/// The events of a stream, for a loop.
using Events = Client::Events;
/// The live events of a stream.
using Subscription = Client::Subscription;
/// The rows of a query, read in batches.
using Cursor = Client::Cursor;
/// A subscription whose place the database keeps.
using NamedReader = Client::NamedReader;
/// A member of a worker group.
using Worker = Client::Worker;

/// The version of the library that this program uses.
inline const char *library_version() noexcept { return kmb_version(); }

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
