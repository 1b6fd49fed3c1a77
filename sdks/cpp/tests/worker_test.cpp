// Tests of a worker's handlers: their outcomes, deadlines and batches. Those that throw nothing
// also compile without exceptions.

#include <gtest/gtest.h>

#include <chrono>
#include <cstddef>
#include <iterator>
#include <map>
#include <optional>
#include <stdexcept>
#include <string>
#include <thread>
#include <typeinfo>
#include <vector>

#include <kimberlite/kimberlite.hpp>

namespace {

class WorkerTest : public testing::Test {
 protected:
  using Outcome = kimberlite::HandlerOutcome;

  void append(std::size_t count) {
    ASSERT_TRUE(client.append(stream, std::vector<std::string>(count, "x")));
  }

  /// Runs a new group until its event is parked. Returns the error type, and counts the calls.
  template <typename Handler>
  std::string parked_type(Handler handler) {
    const std::string group = "group" + std::to_string(++groups);
    auto worker = *client.worker(group, {}, options);
    calls = 0;
    std::thread thread([&] {
      EXPECT_TRUE(worker.consume([&](const kimberlite::Event &) {
        ++calls;
        return handler();
      }));
    });
    while (client.group_status(group)->parked.empty()) std::this_thread::yield();
    worker.stop();
    thread.join();
    return client.group_status(group)->parked.at(0).error_type;
  }

  kimberlite::TryClient client = *kimberlite::TryClient::connect({{"memory:"}});
  kimberlite::StreamId stream = *client.create_stream("s", kimberlite::DataClass::NonPHI);
  /// One partition, two attempts, and a pause of one millisecond.
  kimberlite::WorkerOptions options{1, 2, 1, 1};
  int groups = 0;
  int calls = 0;
};

// An outage does not count as an attempt, and a permanent failure is not retried.
TEST_F(WorkerTest, ReturnedOutcomes) {
  append(1);
  EXPECT_EQ(parked_type([&] { return calls <= 3 ? Outcome::RetryLater : Outcome::Failed; }),
            "Failed");
  EXPECT_EQ(calls, 5);
  EXPECT_EQ(parked_type([] { return Outcome::Park; }), "ParkEvent");
  EXPECT_EQ(calls, 1);
  EXPECT_EQ(parked_type([] { return false; }), "false");
  EXPECT_EQ(calls, 2);
}

#if KIMBERLITE_EXCEPTIONS
// Signals can be thrown, and the group stores the type of their cause.
TEST_F(WorkerTest, ThrownSignals) {
  append(1);
  const auto outage_then_poison = [&] {
    if (calls == 1) throw kimberlite::RetryLater();
    if (calls <= 3) throw kimberlite::RetryLater(std::runtime_error("down"));
    throw kimberlite::ParkEvent(std::domain_error("personal data"));
  };
  EXPECT_EQ(parked_type(outage_then_poison), typeid(std::domain_error).name());
  EXPECT_EQ(calls, 4);
  EXPECT_EQ(parked_type([] { throw kimberlite::ParkEvent(); }), "ParkEvent");
  EXPECT_EQ(calls, 1);
}

// An error of another call that was cancelled or closed is a failure, and does not stop the worker.
TEST_F(WorkerTest, ACancellationIsAFailure) {
  append(1);
  const auto cancelled = [&] {
    const auto code = calls == 1 ? kimberlite::ErrorCode::Closed : kimberlite::ErrorCode::Cancelled;
    kimberlite::Result<void>(kimberlite::Error(code, "")).value();
  };
  EXPECT_EQ(parked_type(cancelled), typeid(kimberlite::CancelledError).name());
  EXPECT_EQ(calls, 2);
}
#endif

// A handler that misses its deadline is not interrupted, and the group records the failure.
TEST_F(WorkerTest, AMissedDeadlineIsAFailure) {
  append(1);
  options.handler_timeout_ms = 1;
  options.max_attempts = 1;
  auto worker = *client.worker("group", {}, options);
  EXPECT_TRUE(worker.consume([&](const kimberlite::Event &) {
    const auto has_timed_out = [&] {
      const auto events = client.blocking_events("group")->events;
      return !events.empty() && events[0].error_type == "HandlerTimeout";
    };
    while (!has_timed_out()) std::this_thread::yield();
    worker.stop();
  }));
}

// In a backlog, pages have previews. A failure and a stop apply to the delivered event, and each
// event is handled once, in order per subject.
TEST_F(WorkerTest, Previews) {
  using BySubject = std::map<std::string, std::vector<kimberlite::Offset>>;
  std::vector<kimberlite::NewEvent> events;
  BySubject expected;
  for (kimberlite::Offset offset = 0; offset < 300; ++offset) {
    const std::string subject = "patient/" + std::to_string(offset % 7);
    events.push_back({.data = "x", .subject = subject});
    expected[subject].push_back(offset);
  }
  ASSERT_TRUE(client.append(stream, events));
  options.partitions = 8;
  BySubject handled;
  bool has_failed = false;
  for (const int limit : {200, 300}) {
    auto worker = *client.worker("group", {}, options);
    EXPECT_TRUE(worker.consume([&](const kimberlite::Event &event) {
      if (event.offset == 150 && !has_failed) {
        has_failed = true;
        return false;
      }
      handled[std::string(*event.subject())].push_back(event.offset);
      if (++calls == limit) worker.stop();
      return true;
    }));
    ASSERT_EQ(calls, limit);
  }
  EXPECT_EQ(handled, expected);
}

// Batches have 100 events by default, and each method rejects the other's worker.
TEST_F(WorkerTest, Batches) {
  append(130);
  const auto ignore = [](const auto &) {};
  EXPECT_EQ(client.worker("single")->consume_batches(ignore).error().code(),
            kimberlite::ErrorCode::InvalidArgument);
  for (const std::size_t size : {0U, 70U}) {
    const std::string group = "group" + std::to_string(size);
    options.batch_size = size;
    auto worker = *client.batch_worker(group, {}, options);
    EXPECT_EQ(worker.consume(ignore).error().code(), kimberlite::ErrorCode::InvalidArgument);
    std::vector<std::size_t> sizes;
    EXPECT_TRUE(worker.consume_batches([&](const kimberlite::Page &page) {
      sizes.push_back(page.size());
      if (page[page.size() - 1].offset == 129) worker.stop();
      return Outcome::Handled;
    }));
    const std::size_t full = size == 0 ? 100 : size;
    EXPECT_EQ(sizes, (std::vector<std::size_t>{full, 130 - full}));
    EXPECT_EQ(client.group_status(group)->lag_events, 0U);
  }
}

// An event has an identity if it knows its stream.
TEST_F(WorkerTest, Identity) {
  append(7);
  const auto time = client.append(stream, {"a"})->timestamp.time_since_epoch().count();
  kimberlite::PageOptions newest;
  newest.backwards = true;
  EXPECT_EQ((*client.read(stream, newest))[0].identity(),
            std::to_string(stream.value) + "-7-" + std::to_string(time));
  EXPECT_EQ(kimberlite::Event{}.identity(), std::nullopt);
}

// A loop over a stream checks the commit time of the last event that was read.
TEST_F(WorkerTest, ALoopChecksItsHistory) {
  kimberlite::PageOptions resumed{1, 1};
  resumed.last_timestamp = client.append(stream, {"a", "b", "c"})->timestamp;
  append(1);
  auto events = *client.events(stream, resumed);
  EXPECT_EQ(std::distance(events.begin(), events.end()), 3);
  resumed.last_timestamp -= std::chrono::nanoseconds(1);
  EXPECT_EQ(client.events(stream, resumed)->next().error().code(),
            kimberlite::ErrorCode::OffsetOutOfRange);
}

}  // namespace
