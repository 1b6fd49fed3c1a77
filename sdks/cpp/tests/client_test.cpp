// Tests of the client's API that the shared scenarios do not cover.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <condition_variable>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <tuple>
#include <unordered_map>
#include <utility>
#include <vector>

#include <kimberlite/kimberlite.hpp>
#include <kimberlite/testing.hpp>

namespace {

using namespace std::chrono_literals;
using kimberlite::Client;
using kimberlite::DataClass;
using kimberlite::ErrorCode;
using testing::ElementsAre;
using testing::HasSubstr;

/// A client for each test, and a stream with three events.
class ClientTest : public testing::Test {
 protected:
  /// Offsets and data, to compare.
  template <typename Events>
  static std::vector<std::string> texts(Events &&events) {
    std::vector<std::string> texts;
    for (const auto event : events) {
      texts.push_back(std::to_string(event.offset) + ":" + event.data.string());
    }
    return texts;
  }

  /// Returns the error that a call throws.
  template <typename Call>
  static kimberlite::Error error_of(Call call) {
    try {
      call();
    } catch (const kimberlite::Error &error) {
      return error;
    }
    ADD_FAILURE() << "no error was thrown";
    return {ErrorCode::Unknown, ""};
  }

  Client client = kimberlite::testing::open();
  kimberlite::StreamId stream = client.create_stream("events", DataClass::NonPHI);
  kimberlite::AppendResult first = client.append(stream, {R"({"n": 1})", R"({"n": 2})", "c"});
};

// All kinds of text and bytes can be events, also in a reused batch.
TEST_F(ClientTest, AppendsTextAndBytes) {
  const std::vector<std::string> texts_to_append = {"d", ""};
  const std::vector<std::uint8_t> bytes = {0x65, 0};
  const std::uint8_t array[] = {0x66};
  client.append(stream, texts_to_append);
  client.append(stream, {bytes, array, std::string_view("g"), std::string("h")});
  kimberlite::Batch batch;
  for (const char *text : {"i", "j"}) {
    batch.clear();
    batch.add(text);
    client.append(stream, batch);
  }
  kimberlite::PageOptions options;
  options.from_offset = 3;
  EXPECT_THAT(texts(client.read(stream, options)), ElementsAre("3:d", "4:", std::string("5:e\0", 4),
                                                               "6:f", "7:g", "8:h", "9:i", "10:j"));
}

// A page also has its events as columns, and outlives its client.
TEST_F(ClientTest, PagesOutliveTheirClient) {
  kimberlite::PageOptions options;
  options.max_events = 2;
  kimberlite::Page page = client.read(stream, options);
  client.close();
  EXPECT_EQ(page.size(), 2U);
  EXPECT_EQ(page.data(), R"({"n": 1}{"n": 2})");
  EXPECT_EQ(page.lengths()[1], 8U);
  EXPECT_EQ(page.resume_offset(), 2U);
  EXPECT_EQ(page.stream_end_offset(), 3U);
  EXPECT_EQ(page[1].timestamp, first.timestamp);
  page.drop_front(1);
  EXPECT_THAT(texts(page), ElementsAre("1:{\"n\": 2}"));
  EXPECT_EQ(page.data(), R"({"n": 2})");
  page.drop_front(5);
  EXPECT_TRUE(page.empty());
}

// A loop over events reads page after page, and continues where the last one stopped.
TEST_F(ClientTest, LoopsContinueWhereTheyStopped) {
  client.append(stream, {"d", "e", "f", "g"});
  auto events = client.events(stream, {1, 3});
  for (const auto event : events) {
    if (event.offset == 2) {
      break;
    }
  }
  const std::optional<kimberlite::Page> rest = events.next();
  EXPECT_THAT(texts(*rest), ElementsAre("3:d"));
  EXPECT_THAT(texts(events), ElementsAre("4:e", "5:f", "6:g"));
  EXPECT_EQ(events.next(), std::nullopt);
}

// A subscription delivers existing events, then new ones, and nothing if none arrive in time.
TEST_F(ClientTest, SubscriptionsFollow) {
  auto subscription = client.subscribe(stream, {2});
  EXPECT_THAT(texts(*subscription.next()), ElementsAre("2:c"));
  EXPECT_EQ(subscription.next(1ms), std::nullopt);
  std::thread writer([this] { client.append(stream, {"d"}); });
  for (const auto event : subscription) {
    EXPECT_EQ(event.offset, 3U);
    break;
  }
  writer.join();
  std::thread closer([&] { subscription.close(); });
  EXPECT_EQ(error_of([&] { texts(subscription); }).code(), ErrorCode::Closed);
  closer.join();
}

struct Reading {
  std::int64_t id;
  std::optional<int> n;

  static constexpr std::tuple columns{kimberlite::Field{"id", &Reading::id},
                                      kimberlite::Field{"n", &Reading::n}};
};

// Rows can be converted to structs by column names, to tuples by column order, or to single values.
TEST_F(ClientTest, RowsHaveTypes) {
  const char *sql = "SELECT id, data ->> '$.n' AS n FROM events WHERE id < ? ORDER BY id";
  const std::vector<Reading> readings = client.query(sql, {2}).as<Reading>();
  EXPECT_EQ(readings.at(1).n, 2);
  const auto tuples = client.query(sql, {2}).as<std::uint8_t, double>();
  EXPECT_EQ(tuples.at(1), std::make_tuple(1, 2.0));
  EXPECT_THAT(client.query("SELECT id FROM events WHERE id < 2 ORDER BY id").as<bool>(),
              ElementsAre(false, true));
  const auto rows = client.query("SELECT id, n FROM (SELECT 300 AS id, 'x' AS n)");
  EXPECT_THAT(error_of([&] { rows.as<std::uint8_t, std::string>(); }).what(),
              HasSubstr("does not fit"));
  EXPECT_EQ(error_of([&] { rows.as<Reading>(); }).code(), ErrorCode::InvalidArgument);
  EXPECT_THAT(error_of([&] { rows[0]["m"].as<int>(); }).what(),
              HasSubstr("no column m; it has id, n"));
  EXPECT_THAT(error_of([&] { rows[0][2].as<int>(); }).what(), HasSubstr("column is 2"));
}

// The types prevent mistakes at compile time.
static_assert(!std::is_convertible_v<kimberlite::Offset, kimberlite::StreamId>);
static_assert(!std::is_constructible_v<kimberlite::Batch, const char *>, "one event is not a list");
static_assert(!std::is_constructible_v<kimberlite::ByteView, std::vector<int>>);
static_assert(!std::is_constructible_v<kimberlite::Param, char>);
static_assert(!std::is_copy_constructible_v<Client> &&
              std::is_nothrow_move_constructible_v<Client>);

// Parameters keep their types, and an integer that SQL cannot represent is refused.
TEST_F(ClientTest, ParametersKeepTheirTypes) {
  const std::vector<std::byte> bytes = {std::byte{0}, std::byte{1}};
  const std::optional<int> missing;
  const auto rows = client.query("SELECT typeof(?), typeof(?), typeof(?), typeof(?), typeof(?), ?",
                                 {-1L, 0.5, std::string("a\0b", 3), bytes, missing, true});
  const kimberlite::Row row = rows[0];
  std::vector<std::string> types;
  types.reserve(5);
  for (int column = 0; column < 5; ++column) {
    types.push_back(row[column].as<std::string>());
  }
  EXPECT_THAT(types, ElementsAre("integer", "real", "text", "blob", "null"));
  EXPECT_TRUE(row[5].as<bool>());
  EXPECT_THAT(error_of([&] { client.query("SELECT ?", {UINT64_MAX}); }).what(),
              HasSubstr("parameter 1 is above 2^63 - 1"));
}

// A query can see the past by position and by time.
TEST_F(ClientTest, QueriesSeeThePast) {
  client.append(stream, {"d"});
  const char *sql = "SELECT COUNT(*) FROM events";
  using kimberlite::At;
  EXPECT_THAT(client.query(sql).as<int>(), ElementsAre(4));
  EXPECT_THAT(client.query_at(At::position(first.position), sql).as<int>(), ElementsAre(3));
  EXPECT_THAT(client.query_at(At::time(first.timestamp), sql).as<int>(), ElementsAre(3));
}

// A cursor returns its rows in batches, in loops and with `next`.
TEST_F(ClientTest, CursorsReturnRows) {
  const auto sql =
      "WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < 9999)"
      " SELECT i FROM n";
  auto cursor = client.query_cursor(sql);
  EXPECT_EQ(cursor.columns().at(0).name, "i");
  int expected = 0;
  for (const kimberlite::Row row : cursor) {
    ASSERT_EQ(row[0].as<int>(), expected++);
    if (expected == 10) {
      break;
    }
  }
  while (const std::optional<kimberlite::QueryResult> rows = cursor.next()) {
    for (const int value : rows->as<int>()) {
      ASSERT_EQ(value, expected++);
    }
  }
  EXPECT_EQ(expected, 10'000);
}

// An append with the wrong expected offset is refused with the actual one, and no number means any
// offset.
TEST_F(ClientTest, ExpectedOffsetsAreChecked) {
  EXPECT_EQ(client.append(stream, {"d"}, {3}).first_offset, 3U);
  const kimberlite::Error refused = error_of([&] { client.append(stream, {"e"}, {3}); });
  EXPECT_EQ(refused.code(), ErrorCode::OffsetMismatch);
  EXPECT_EQ(refused.value(), 4U);
  EXPECT_THROW(client.append(stream, {"e"}, {UINT64_MAX}), kimberlite::InvalidArgumentError);
}

// A key makes an append repeatable.
TEST_F(ClientTest, AppendsWithAKeyHappenOnce) {
  const kimberlite::AppendKey key{client.open_producer(), 1};
  const auto once = client.append(stream, {"d"}, {std::nullopt, key});
  EXPECT_EQ(client.append(stream, {"d"}, {std::nullopt, key}).first_offset, once.first_offset);
  EXPECT_EQ(client.stream_info(stream).next_offset, 4U);
}

// Streams and tenants are returned as values.
TEST_F(ClientTest, ListsStreamsAndTenants) {
  const kimberlite::StreamInfo info = client.stream_by_name("events");
  EXPECT_EQ(info.stream_id, stream);
  EXPECT_EQ(info.data_class, DataClass::NonPHI);
  EXPECT_EQ(info.data_bytes, 17U);
  EXPECT_EQ(info.head, client.verify(stream).head);
  EXPECT_EQ(info.head.hex().size(), 64U);
  EXPECT_EQ(client.streams().size(), 1U);
  EXPECT_TRUE(client.create_tenant(7));
  EXPECT_FALSE(client.create_tenant(7));
  client.delete_tenant(7);
  EXPECT_THAT(client.tenants(), ElementsAre(1));
  const std::unordered_map<kimberlite::StreamId, int> by_stream = {{stream, 1}};
  EXPECT_EQ(by_stream.count(info.stream_id), 1U);
}

// An error has its number, what it means, what was wrong and what to do.
TEST_F(ClientTest, ErrorsHaveDetails) {
  const kimberlite::Error error = error_of([&] { client.stream_info(kimberlite::StreamId{99}); });
  EXPECT_EQ(error.code(), ErrorCode::StreamNotFound);
  EXPECT_STREQ(error.name(), "STREAM_NOT_FOUND");
  EXPECT_THAT(error.what(), HasSubstr("STREAM_NOT_FOUND (4): "));
  EXPECT_THAT(std::string(error.detail()), HasSubstr("99"));
  EXPECT_THAT(error.remedy(), HasSubstr("Create the stream"));
  EXPECT_THAT(error.help_url(), HasSubstr(".github.io/kimberlite/errors/STREAM_NOT_FOUND.html"));
  EXPECT_FALSE(error.retryable());
}

// The error for invalid input names what is invalid.
TEST_F(ClientTest, InvalidInputIsNamed) {
  EXPECT_THROW(client.append(stream, {}), kimberlite::InvalidArgumentError);
  EXPECT_THROW(client.append(stream, {std::string(kimberlite::limits::event_bytes + 1, 'x')}),
               kimberlite::LimitExceededError);
  EXPECT_THROW(client.create_stream("\xff", DataClass::PHI), kimberlite::InvalidUtf8Error);
  EXPECT_THROW(client.create_stream("a", DataClass{9}), kimberlite::InvalidDataClassError);
  EXPECT_THROW(client.events(stream, {0, 0}), kimberlite::InvalidArgumentError);
  EXPECT_THROW(client.read(stream, {4}), kimberlite::OffsetOutOfRangeError);
  EXPECT_THROW(client.query("SELEC"), kimberlite::QuerySyntaxError);
  EXPECT_THROW(Client::connect({}), kimberlite::InvalidArgumentError);
  kimberlite::Options options;
  options.addresses = {"memory:"};
  options.timeout = -1ms;
  EXPECT_THAT(error_of([&] { Client::connect(options); }).what(), HasSubstr("timeout_ms"));
}

// Accessing a missing event or column is an error, and the source of a parameter may be destroyed.
TEST_F(ClientTest, InvalidMemoryIsNotRead) {
  const kimberlite::Page page = client.read(stream);
  EXPECT_THAT(error_of([&] { page[3]; }).detail(), HasSubstr("3 events, but the index is 3"));
  kimberlite::QueryResult rows = client.query("SELECT 1 AS a, x'0102' AS b");
  EXPECT_THAT(error_of([&] { rows.as<int>(); }).detail(), HasSubstr("2 columns, but 1 types"));
  EXPECT_THAT(rows[0]["b"].as<std::vector<std::byte>>(), ElementsAre(std::byte{1}, std::byte{2}));
  const kimberlite::QueryResult taken = std::move(rows);
  EXPECT_EQ(taken.size(), 1U);
  // NOLINTNEXTLINE(bugprone-use-after-move): this must be harmless.
  EXPECT_EQ(error_of([&] { rows[0]["a"].as<int>(); }).code(), ErrorCode::InvalidArgument);
  kimberlite::Params params;
  params.push_back(std::string(100, 'x'));
  params.push_back(static_cast<const char *>(nullptr));
  const auto kept = client.query("SELECT ?, ? IS NULL", params).as<std::string, bool>();
  EXPECT_EQ(kept.at(0), std::tuple(std::string(100, 'x'), true));
}

static_assert(std::input_iterator<kimberlite::Page::Iterator>);
static_assert(std::sentinel_for<kimberlite::Page::Iterator, kimberlite::Page::Iterator>);
static_assert(std::input_iterator<kimberlite::QueryResult::Iterator>);
static_assert(std::input_iterator<kimberlite::Subscription::Iterator>);
static_assert(
    std::sentinel_for<kimberlite::Subscription::Iterator, kimberlite::Subscription::Iterator>);

// A deadline reaches the library, also one that has already passed.
TEST_F(ClientTest, DeadlinesEndCalls) {
  kimberlite::PageOptions options;
  options.min_position = 1U << 30;
  for (const auto timeout : {20ms, 0ms, -5ms}) {
    options.timeout = timeout;
    EXPECT_THROW(client.read(stream, options), kimberlite::TimeoutError);
  }
}

// Calls on a closed client fail with CLOSED, and closing twice is harmless.
TEST_F(ClientTest, AClosedClientReturnsErrors) {
  client.close();
  client.close();
  EXPECT_THROW(client.read(stream), kimberlite::ClosedError);
}

// A TryClient returns a result from each call, and after a loop its error.
TEST_F(ClientTest, ATryClientReturnsResults) {
  kimberlite::Options options;
  options.addresses = {"memory:tried"};
  kimberlite::Result<kimberlite::TryClient> connected = kimberlite::TryClient::connect(options);
  ASSERT_TRUE(connected);
  kimberlite::TryClient &tried = *connected;
  const auto found = tried.stream_by_name("none");
  EXPECT_EQ(found.error().code(), ErrorCode::StreamNotFound);
  auto events = tried.events(kimberlite::StreamId{5});
  EXPECT_TRUE(texts(*events).empty());
  EXPECT_EQ(events->error()->code(), ErrorCode::StreamNotFound);
  EXPECT_TRUE(tried.close());
  EXPECT_EQ(tried.query("SELECT 1").error().code(), ErrorCode::Closed);
}

// The library's log messages reach a function, and stop when it is removed.
TEST_F(ClientTest, TheLogReachesAFunction) {
  std::mutex mutex;
  std::condition_variable arrived;
  std::vector<std::string> lines;
  const auto count = [&] {
    const std::lock_guard<std::mutex> lock(mutex);
    return lines.size();
  };
  const auto sink = [&](kimberlite::LogLevel, std::string_view target, std::string_view message) {
    const std::lock_guard<std::mutex> lock(mutex);
    lines.push_back(std::string(target) + " " + std::string(message));
    arrived.notify_one();
    throw std::runtime_error("exceptions from a sink are ignored");
  };
  kimberlite::set_log(sink, kimberlite::LogLevel::Trace);
  kimberlite::testing::open();
  {
    std::unique_lock<std::mutex> lock(mutex);
    arrived.wait(lock, [&] { return !lines.empty(); });
  }
  kimberlite::set_log(nullptr);
  const std::size_t messages = count();
  EXPECT_GT(messages, 0U);
  kimberlite::testing::open();
  EXPECT_EQ(count(), messages);
}

}  // namespace
