// Tests of the consumer contract: what stops a consumer, and that stopping loses nothing.

#include <gtest/gtest.h>

#include <algorithm>
#include <chrono>
#include <coroutine>
#include <future>
#include <numeric>
#include <optional>
#include <random>
#include <ranges>
#include <stdexcept>
#include <string>
#include <thread>
#include <vector>

#include <kimberlite/kimberlite.hpp>
#include <kimberlite/testing.hpp>

namespace {

using namespace std::chrono_literals;
using kimberlite::AsyncClient;
using kimberlite::ErrorCode;
using kimberlite::Offset;
using kimberlite::SubscriptionState;

class ConsumerTest : public testing::Test {
 protected:
  Offset append(std::size_t count) {
    return client.append(stream, std::vector<std::string>(count, "x")).first_offset + count;
  }

  /// Starts a `next` and abandons it in each possible way, before and after its batch has arrived.
  template <typename Source>
  void abandon_calls(Source &source) {
    static_cast<void>(polled.next(source));
    polled.next(source).future();
    auto cancelled = polled.next(source);
    cancelled.cancel();
    EXPECT_EQ(std::move(cancelled).wait().error().code(), ErrorCode::Cancelled);
    EXPECT_TRUE(polled.next(source).wait_for(kimberlite::forever));
    async.next(source).future().wait();
  }

  kimberlite::Client client = kimberlite::testing::open();
  kimberlite::StreamId stream = client.create_stream("s", kimberlite::DataClass::NonPHI);
  AsyncClient async = AsyncClient::of(client);
  AsyncClient polled = AsyncClient::of(client, AsyncClient::Completions::Polled);
};

// Events and rows that have already arrived are not delivered after a close.
TEST_F(ConsumerTest, NothingIsDeliveredAfterClose) {
  append(10);
  auto reader = client.reader("r");
  auto event = reader.begin();
  reader.close();
  EXPECT_THROW(++event, kimberlite::ClosedError);
  EXPECT_THROW(async.next(reader).get(), kimberlite::ClosedError);
  EXPECT_EQ(reader.state(), SubscriptionState::Closed);

  auto live = async.acting_for("ann").subscribe(stream).get();
  auto events = client.events(stream);
  auto rows = client.query_cursor("SELECT id FROM s");
  live.begin();
  events.begin();
  rows.begin();
  client.close();
  EXPECT_THROW(live.begin(), kimberlite::ClosedError);
  EXPECT_THROW(events.begin(), kimberlite::ClosedError);
  EXPECT_THROW(rows.begin(), kimberlite::ClosedError);
}

// After a commit has shown that the lease is lost, buffered events are not delivered.
TEST_F(ConsumerTest, ALostLeaseStopsDelivery) {
  append(10);
  for (const bool blocks : {true, false}) {
    auto reader = client.reader("r");
    const kimberlite::Event first = *reader.begin();
    client.delete_reader("r");
    EXPECT_THROW(blocks ? reader.commit(first) : async.commit(reader, first).get(),
                 kimberlite::ReaderTakenError);
    EXPECT_THROW(reader.begin(), kimberlite::ReaderTakenError);
    EXPECT_THROW(reader.next(), kimberlite::ReaderTakenError);
  }
}

// Calls and futures that are dropped or cancelled take nothing from any kind of source.
TEST_F(ConsumerTest, AbandonedCallsLoseNothing) {
  auto live = client.subscribe(stream);
  EXPECT_EQ(async.next(live).future().wait_for(1ms), std::future_status::timeout);
  append(3);
  abandon_calls(live);
  EXPECT_EQ(live.place().offset, 0U);
  EXPECT_EQ(live.next().value().size(), 3U);

  auto events = client.events(stream, {0, 1});
  abandon_calls(events);
  EXPECT_EQ(events.next().value().first_offset(), 0U);
  static_cast<void>(polled.next(events));
  EXPECT_EQ(events.next().value().first_offset(), 1U);

  auto rows = client.query_cursor("SELECT id FROM s");
  abandon_calls(rows);
  EXPECT_EQ(rows.next().value().size(), 3U);
}

// A page that was taken from a future, or read in a shared one, is not delivered again.
TEST_F(ConsumerTest, FuturesDeliverOnce) {
  append(3);
  auto events = client.events(stream, {0, 1});
  async.next(events).future().get();
  EXPECT_EQ(async.next(events).future().share().get().value()[0].offset, 1U);
  EXPECT_EQ(events.next().value().first_offset(), 2U);
}

// A consumer that is already waiting gets the page of a future that is destroyed unread.
TEST_F(ConsumerTest, NoWaiterIsStranded) {
  append(1);
  auto live = client.subscribe(stream);
  auto unread = async.next(live).future();
  unread.wait();
  auto waiting = async.next(live);
  EXPECT_FALSE(waiting.wait_for(5ms));
  unread = {};
  EXPECT_EQ(std::move(waiting).get().value().size(), 1U);
}

// `std::views::take` advances past its last event. The event that it reaches is not lost.
TEST_F(ConsumerTest, ACountedLoopLosesNoEvent) {
  append(5);
  auto reader = client.reader("r");
  Offset next = 0;
  for (const Offset left : {3U, 1U}) {
    for (const kimberlite::Event event : reader | std::views::take(2)) {
      EXPECT_EQ(event.offset, next++);
    }
    reader.commit(reader.place());
    ASSERT_EQ(client.readers().at(0).lag_events, left);
  }
  EXPECT_EQ((*reader.begin()).offset, 4U);
}

// Committing the place does not skip the events of a future that nobody has read.
TEST_F(ConsumerTest, ThePlaceStaysBeforeAnUnreadFuture) {
  append(2);
  auto reader = client.reader("r");
  auto unread = async.next(reader).future();
  unread.wait();
  append(1);
  EXPECT_EQ(async.next(reader).future().get().value().size(), 1U);
  reader.commit(reader.place());
  EXPECT_EQ(client.readers().at(0).lag_events, 3U);
  unread.get();
  reader.commit(reader.place());
  EXPECT_EQ(client.readers().at(0).lag_events, 0U);
}

// The callback runs after the backlog, and an exception from it loses no event.
TEST_F(ConsumerTest, TheStateIsReportedInOrder) {
  append(2);
  kimberlite::SubscribeOptions options;
  options.on_state = [](SubscriptionState state) { throw std::logic_error(name(state)); };
  auto live = client.subscribe(stream, options);
  auto event = live.begin();
  EXPECT_EQ(live.state(), SubscriptionState::CatchingUp);
  EXPECT_FALSE(live.at_transaction_end());
  ++event;
  EXPECT_EQ(live.state(), SubscriptionState::CaughtUp);
  EXPECT_TRUE(live.at_transaction_end());
  EXPECT_THROW(++event, std::logic_error);
  append(1);
  EXPECT_EQ(async.next(live).get().value().first_offset(), 2U);
}

/// A coroutine that its caller destroys.
struct Owned {
  struct promise_type {
    Owned get_return_object() { return {std::coroutine_handle<promise_type>::from_promise(*this)}; }
    std::suspend_never initial_suspend() noexcept { return {}; }
    std::suspend_always final_suspend() noexcept { return {}; }
    void return_void() {}
    void unhandled_exception() { std::terminate(); }
  };
  std::coroutine_handle<> handle;
};

Owned count_next(kimberlite::Call<std::optional<kimberlite::Page>> &call, std::size_t &count) {
  count += (co_await call).value().size();
}

// A coroutine that is destroyed while it waits is not resumed, and takes nothing.
TEST_F(ConsumerTest, DestroyedCoroutinesLoseNothing) {
  auto live = client.subscribe(stream);
  std::size_t count = 0;
  auto first = polled.next(live);
  const Owned destroyed = count_next(first, count);
  polled.poll(1ms);
  destroyed.handle.destroy();
  append(2);
  auto second = polled.next(live);
  const Owned kept = count_next(second, count);
  while (!kept.handle.done()) polled.poll(kimberlite::forever);
  kept.handle.destroy();
  EXPECT_EQ(count, 2U);
}

/// Consumes in random ways until the reader is closed, and returns the offsets that it got.
std::vector<Offset> consume(AsyncClient &async, kimberlite::NamedReader &reader,
                            std::mt19937 random) {
  std::vector<Offset> offsets;
  try {
    for (;;) {
      const std::chrono::milliseconds timeout(random() % 3);
      std::optional<kimberlite::Page> page;
      switch (random() % 8) {
        case 0: page = reader.next(timeout); break;
        case 1: page = async.next(reader, timeout).future().get(); break;
        case 2: async.next(reader).wait_for(timeout); break;
        case 3: async.next(reader).cancel(); break;
        default:
          for (const kimberlite::Event event : reader) {
            offsets.push_back(event.offset);
            if (random() % 10 == 0) break;
          }
      }
      for (std::size_t index = 0; page && index < page->size(); ++index) {
        offsets.push_back((*page)[index].offset);
      }
    }
  } catch (const kimberlite::ClosedError &) {
    return offsets;
  }
}

// Under random timeouts, cancellations, commits and closes, each owner's consumers get the events
// after the last commit once and in order, and no lease remains.
TEST_F(ConsumerTest, Stress) {
  std::mt19937 random(1);
  Offset committed = 0;
  for (int round = 0; round < 40; ++round) {
    async.reader("r").cancel();
    auto reader = client.reader("r");
    append(1);
    std::vector<Offset> all{(*reader.begin()).offset};
    std::vector<std::future<std::vector<Offset>>> consumers(3);
    for (auto &consumer : consumers) {
      consumer = std::async(std::launch::async, consume, std::ref(async), std::ref(reader),
                            std::mt19937(random()));
    }
    Offset end = 0;
    for (auto step = 1 + random() % 10; step > 0; --step) end = append(1 + random() % 100);
    const Offset wanted = end - random() % (end - committed);
    kimberlite::Place place = reader.place();
    // Once a position is exhausted, the place may be that before the next one.
    while (place.stream_id == stream && place.offset < wanted) {
      std::this_thread::yield();
      place = reader.place();
    }
    auto commit = async.commit(reader, place);
    reader.close();
    std::move(commit).get();
    for (auto &consumer : consumers) {
      const std::vector<Offset> offsets = consumer.get();
      EXPECT_TRUE(std::is_sorted(offsets.begin(), offsets.end()));
      all.insert(all.end(), offsets.begin(), offsets.end());
    }
    std::sort(all.begin(), all.end());
    std::vector<Offset> expected(all.size());
    std::iota(expected.begin(), expected.end(), committed);
    ASSERT_EQ(all, expected) << "round " << round;
    committed = end - client.readers().at(0).lag_events;
    ASSERT_GT(committed, all.front());
    ASSERT_LE(committed, all.back() + 1);
  }
  while (client.readers().at(0).is_active) std::this_thread::yield();
}

// An exception is a failure whose message is not stored, and another thread can stop the worker.
TEST_F(ConsumerTest, WorkerParksAnEventAndStops) {
  append(2);
  kimberlite::WorkerOptions options;
  options.max_attempts = 2;
  options.unordered_streams = true;
  options.backoff_ms = 1;
  auto worker = client.worker("group", {}, options);
  std::vector<Offset> offsets;
  auto done = std::async(std::launch::async, [&] {
    worker.consume([&](const kimberlite::Event &event) {
      offsets.push_back(event.offset);
      if (event.offset == 0) throw std::runtime_error("personal data");
    });
  });
  while (client.group_status("group").lag_events > 0) std::this_thread::yield();
  worker.stop();
  done.get();
  EXPECT_EQ(offsets, (std::vector<Offset>{0, 0, 1}));
  const auto status = client.group_status("group");
  EXPECT_EQ(status.workers, 0U);
  EXPECT_EQ(status.parked.at(0).error_type, typeid(std::runtime_error).name());
}

}  // namespace
