// Tests of asynchronous calls, and of what is hazardous in C++: lifetimes, threads, exceptions,
// moves.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <coroutine>
#include <cstdint>
#include <cstdlib>
#include <fstream>
#include <future>
#include <memory>
#include <stdexcept>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#ifdef __linux__
#include <poll.h>
#endif

#include <kimberlite/kimberlite.hpp>
#include <kimberlite/testing.hpp>

namespace {

using namespace std::chrono_literals;
using kimberlite::AsyncClient;
using kimberlite::Client;
using kimberlite::ErrorCode;

class AsyncTest : public testing::Test {
 protected:
  /// Options of a read that waits for a position that is never reached.
  static kimberlite::PageOptions endless() {
    kimberlite::PageOptions options;
    options.min_position = std::uint64_t{1} << 40;
    options.timeout = 10min;
    return options;
  }

  Client client = kimberlite::testing::open();
  kimberlite::StreamId stream = client.create_stream("events", kimberlite::DataClass::NonPHI);
};

// A call returns its value to a waiting caller, to a callback, or to a future of the standard
// library.
TEST_F(AsyncTest, CallsReturnTheirResult) {
  AsyncClient async = AsyncClient::of(client);
  const kimberlite::AppendResult done = async.append(stream, {"a", "b"}).get();
  EXPECT_EQ(done.count, 2U);
  EXPECT_EQ(async.read(stream).future().get().size(), 2U);
  std::promise<int> counted;
  async.query("SELECT COUNT(*) FROM events")
      .then([&](kimberlite::Result<kimberlite::QueryResult> rows) {
        counted.set_value(rows->as<int>().at(0));
      });
  EXPECT_EQ(counted.get_future().get(), 2);
  EXPECT_TRUE(async.verify_locally(stream).get().valid);
  EXPECT_THROW(async.read(kimberlite::StreamId{9}).get(), kimberlite::StreamNotFoundError);
  EXPECT_THROW(async.read(kimberlite::StreamId{9}).future().get(), kimberlite::StreamNotFoundError);
  EXPECT_EQ(async.append(stream, {"c"}, {UINT64_MAX}).wait().error().code(),
            ErrorCode::InvalidArgument);
}

// The appends of one thread happen in the order of their calls.
TEST_F(AsyncTest, AppendsKeepTheirOrder) {
  AsyncClient async = AsyncClient::of(client);
  std::vector<kimberlite::Call<kimberlite::AppendResult>> calls;
  calls.reserve(1'000);
  for (int event = 0; event < 1'000; ++event) {
    calls.push_back(async.append(stream, {std::to_string(event)}));
  }
  for (std::size_t event = 0; event < calls.size(); ++event) {
    ASSERT_EQ(std::move(calls[event]).get().first_offset, event);
  }
}

// Ten thousand pending calls need no threads; cancelled ones end with CANCELLED, and closing ends
// the others.
TEST_F(AsyncTest, CallsInFlightEnd) {
  std::vector<kimberlite::Call<kimberlite::Page>> calls;
  {
    AsyncClient async = AsyncClient::of(client);
    for (int call = 0; call < 10'000; ++call) {
      calls.push_back(async.read(stream, endless()));
    }
    EXPECT_FALSE(calls.front().wait_for(1ms));
    calls.front().cancel();
    EXPECT_EQ(std::move(calls.front()).wait().error().code(), ErrorCode::Cancelled);
    calls.erase(calls.begin());
    EXPECT_EQ(async.append(stream, {"a"}).get().first_offset, 0U);
  }
  for (auto &call : calls) {
    ASSERT_EQ(std::move(call).wait().error().code(), ErrorCode::Cancelled);
  }
}

// Closing a client ends the calls that were made through it.
TEST_F(AsyncTest, ClosingTheClientEndsCalls) {
  AsyncClient async = AsyncClient::of(client);
  auto call = async.read(stream, endless());
  client.close();
  EXPECT_EQ(std::move(call).wait().error().code(), ErrorCode::Closed);
  EXPECT_EQ(async.read(stream).wait().error().code(), ErrorCode::Closed);
}

// An event loop can receive completions: it watches a descriptor, and no other thread is needed.
TEST_F(AsyncTest, AnEventLoopReceivesCompletions) {
  AsyncClient async = AsyncClient::of(client, AsyncClient::Completions::Polled);
  bool appended = false;
  async.append(stream, {"a"}).then([&](const auto &done) { appended = done.has_value(); });
  while (!appended) {
#ifdef __linux__
    pollfd watched{async.descriptor(), POLLIN, 0};
    ASSERT_EQ(poll(&watched, 1, -1), 1);
#endif
    async.poll();
  }
  EXPECT_EQ(async.read(stream).get().size(), 1U);
  auto forgotten = async.read(stream, endless());
  EXPECT_FALSE(forgotten.wait_for(1ms));
}

// A callback may throw, wait for other calls, and destroy its own client.
TEST_F(AsyncTest, CallbacksMayDoAnything) {
  auto async = std::make_unique<AsyncClient>(AsyncClient::of(client));
  async->read(stream).then([](const auto &) { throw std::runtime_error("dropped"); });
  std::promise<std::size_t> nested;
  async->append(stream, {"a"}).then([&](const auto &) {
    const std::size_t read = async->read(stream).get().size();
    async.reset();
    nested.set_value(read);
  });
  EXPECT_EQ(nested.get_future().get(), 1U);
}

// Calls on a moved-from object return an error, and its earlier results remain valid.
TEST_F(AsyncTest, MovedObjectsReturnErrors) {
  client.append(stream, {"a"});
  AsyncClient async = AsyncClient::of(client);
  kimberlite::Page page = client.read(stream);
  kimberlite::Subscription subscription = client.subscribe(stream);
  const kimberlite::Event event = page[0];
  const Client kept = std::move(client);
  const kimberlite::Page other = std::move(page);
  const AsyncClient other_async = std::move(async);
  const kimberlite::Subscription other_subscription = std::move(subscription);
  // This test is about exactly that: NOLINTBEGIN
  EXPECT_THROW(client.read(stream), kimberlite::Error);
  EXPECT_EQ(page.size(), 0U);
  EXPECT_TRUE(page.data().empty());
  EXPECT_EQ(async.read(stream).wait().error().code(), ErrorCode::Closed);
  EXPECT_EQ(async.descriptor(), -1);
  EXPECT_THROW(subscription.next(), kimberlite::Error);
  // NOLINTEND
  EXPECT_EQ(event.data, "a");
}

// Many threads use one client for everything at once, while another one closes it.
TEST_F(AsyncTest, ThreadsShareAClient) {
  // Callbacks may run until the asynchronous client is destroyed, so their counter must outlive it.
  std::atomic<int> done{0};
  std::promise<void> busy;
  AsyncClient async = AsyncClient::of(client);
  std::vector<std::thread> threads;
  threads.reserve(8);
  for (int thread = 0; thread < 8; ++thread) {
    threads.emplace_back([&] {
      try {
        for (;;) {
          const auto appended = client.append(stream, {"a", "b"});
          kimberlite::PageOptions options;
          options.from_offset = appended.first_offset;
          if (client.read(stream, options).empty()) {
            break;
          }
          async.append(stream, {"c"}).then([&](const auto &) {
            if (++done == 100) {
              busy.set_value();
            }
          });
          client.query("SELECT MAX(id) FROM events").as<int>();
        }
        ADD_FAILURE() << "an event is missing";
      } catch (const kimberlite::ClosedError &) {  // NOLINT(bugprone-empty-catch)
        // The test waits for this.
      }
    });
  }
  busy.get_future().wait();
  client.close();
  for (std::thread &thread : threads) {
    thread.join();
  }
}

// After a loop that was left early, the rest of its batch comes first, whichever call reads it.
TEST_F(AsyncTest, LoopsContinue) {
  AsyncClient async = AsyncClient::of(client);
  client.append(stream, {"0", "1", "2"});
  auto events = client.events(stream);
  auto subscription = async.subscribe(stream).get();
  auto rows = async.query_cursor("SELECT id FROM events").get();
  for (const auto event : events) {
    EXPECT_EQ(event.offset, 0U);
    break;
  }
  for (const auto event : subscription) {
    EXPECT_EQ(event.offset, 0U);
    break;
  }
  for (const auto row : rows) {
    EXPECT_EQ(row[0].as<int>(), 0);
    break;
  }
  EXPECT_EQ(async.next(events).get().value().first_offset(), 1U);
  EXPECT_FALSE(async.next(events).get().has_value());
  EXPECT_EQ(async.next(subscription).get().value().size(), 2U);
  EXPECT_FALSE(async.next(subscription, 1ms).get().has_value());
  EXPECT_EQ(async.next(rows).get().value().as<int>(), (std::vector<int>{1, 2}));
  EXPECT_FALSE(async.next(rows).get().has_value());
}

// Streams and tenants can be managed asynchronously too.
TEST_F(AsyncTest, ListsStreamsAndTenants) {
  AsyncClient async = AsyncClient::of(client);
  EXPECT_EQ(async.stream_info(stream).get().name, "events");
  EXPECT_EQ(async.stream_by_name("events").get().stream_id, stream);
  EXPECT_EQ(async.streams().get().size(), 1U);
  EXPECT_GT(async.open_producer().get(), 0U);
  EXPECT_TRUE(async.create_tenant(7).get());
  EXPECT_EQ(async.tenants().get(), (std::vector<std::uint64_t>{1, 7}));
  async.delete_tenant(7).future().get();
  EXPECT_EQ(async.delete_tenant(8).wait().error().code(), ErrorCode::TenantNotFound);
}

/// A detached coroutine, whose result is stored in a promise.
struct Detached {
  struct promise_type {
    Detached get_return_object() { return {}; }
    std::suspend_never initial_suspend() noexcept { return {}; }
    std::suspend_never final_suspend() noexcept { return {}; }
    void return_void() {}
    void unhandled_exception() { std::terminate(); }
  };
};

Detached append_and_count(AsyncClient &async, kimberlite::StreamId stream,
                          std::promise<std::string> &result) {
  const kimberlite::AppendResult appended = co_await async.append(stream, {"a", "b"});
  const kimberlite::Page page = co_await async.read(stream);
  try {
    co_await async.read(kimberlite::StreamId{99});
  } catch (const kimberlite::StreamNotFoundError &error) {
    result.set_value(std::to_string(appended.count + page.size()) + error.name());
  }
}

// Calls can be awaited, and their errors can be caught there.
TEST_F(AsyncTest, CoroutinesAwaitCalls) {
  AsyncClient async = AsyncClient::of(client);
  std::promise<std::string> result;
  append_and_count(async, stream, result);
  EXPECT_EQ(result.get_future().get(), "4STREAM_NOT_FOUND");
}

/// Returns the resident memory of this process in kilobytes; 0 if the system does not provide it.
long resident() {
  std::ifstream status("/proc/self/status");
  for (std::string word; status >> word;) {
    if (word == "VmRSS:") {
      long kilobytes = 0;
      status >> kilobytes;
      return kilobytes;
    }
  }
  return 0;
}

// Calls and connects do not leak memory. KIMBERLITE_LEAKS=full runs the full number of them.
TEST_F(AsyncTest, NothingLeaks) {
  const char *leaks = std::getenv("KIMBERLITE_LEAKS");
  const bool full = leaks != nullptr && std::string(leaks) == "full";
  const int calls = full ? 100'000 : 10'000;
  const int connects = full ? 1'000 : 50;
  AsyncClient async = AsyncClient::of(client);
  const auto use = [&](int times) {
    for (int time = 0; time < times; ++time) {
      client.append(stream, {"a"});
      client.read(stream, {client.stream_info(stream).next_offset - 1});
      async.query("SELECT 1").get();
      EXPECT_THROW(client.stream_by_name("none"), kimberlite::StreamNotFoundError);
    }
  };
  const auto connect = [](int times) {
    for (int time = 0; time < times; ++time) {
      Client other = kimberlite::testing::open();
      const AsyncClient other_async = AsyncClient::of(other);
      other.create_stream("events", kimberlite::DataClass::NonPHI);
    }
  };
  use(calls / 10);
  connect(connects / 10 + 10);
  const long before = resident();
  use(calls / 5);
  connect(connects);
#if !defined(__SANITIZE_ADDRESS__) && !defined(__SANITIZE_THREAD__) && \
    !defined(KIMBERLITE_SANITIZED)
  EXPECT_LT(resident() - before, 16 * 1024) << "kilobytes after " << calls << " calls";
#else
  static_cast<void>(before);
#endif
}

}  // namespace
