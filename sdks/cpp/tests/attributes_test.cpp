// Tests of attributes that the shared scenarios do not cover: conversions, lifetimes, and code that
// knows nothing about them.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <cstdint>
#include <limits>
#include <optional>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

#include <nlohmann/json.hpp>

#include <kimberlite/kimberlite.hpp>
#include <kimberlite/testing.hpp>

namespace {

using namespace std::chrono_literals;
using kimberlite::Batch;
using kimberlite::ErrorCode;
using kimberlite::Event;
using kimberlite::EventTime;
using kimberlite::NewEvent;
using kimberlite::Page;
using kimberlite::Timestamp;
using testing::ElementsAre;
using testing::HasSubstr;

template <typename Duration>
auto at(Duration since) {
  return std::chrono::time_point<std::chrono::system_clock, Duration>(since);
}

class AttributesTest : public testing::Test {
 protected:
  /// Each event as `data:type`.
  static std::vector<std::string> typed(const Page &page) {
    std::vector<std::string> texts;
    for (const Event event : page) {
      texts.push_back(event.data.string() + ":" + std::string(event.type().value_or("none")));
    }
    return texts;
  }

  static NewEvent timed(EventTime time) {
    NewEvent event;
    event.time = time;
    return event;
  }

  kimberlite::Client client = kimberlite::testing::open();
  kimberlite::StreamId stream = client.create_stream("events", kimberlite::DataClass::PHI);
  const NewEvent full{"d", "t", "s", "i", Timestamp(-1ns), R"({"a": 1})"};
};

// Events with and without attributes can be mixed, in every way of appending.
TEST_F(AttributesTest, MixesWithPlainEvents) {
  const std::vector<std::uint8_t> bytes = {'b'};
  client.append(stream, {"a", NewEvent{"n", "t"}, bytes, std::string("s")});
  auto async = kimberlite::AsyncClient::of(client);
  async.append(stream, {NewEvent{"x", "async"}}, {4}).get();
  const kimberlite::AppendKey key{client.open_producer(), 1};
  async.append(stream, std::vector<NewEvent>{{"y", ""}, {"z", "key"}}, {std::nullopt, key}).get();
  EXPECT_THAT(typed(async.read(stream).get()),
              ElementsAre("a:none", "n:t", "b:none", "s:none", "x:async", "y:none", "z:key"));
}

// A batch shows only its data, and keeps no attribute when it is cleared.
TEST_F(AttributesTest, BatchIsReused) {
  Batch batch;
  batch.add(timed(at(std::chrono::seconds::max())));
  batch.clear();
  batch.add("a");
  batch.add(full);
  EXPECT_EQ(batch.data(), "ad");
  EXPECT_THAT(batch.lengths(), ElementsAre(1, 1));
  client.append(stream, batch);
  batch.clear();
  batch.add("b");
  batch.add("c");
  client.append(stream, batch);
  EXPECT_THAT(typed(client.read(stream)), ElementsAre("a:none", "d:t", "b:none", "c:none"));
}

// A batch that was built from a container can still grow, with or without attributes.
TEST_F(AttributesTest, ConvertedBatchesGrow) {
  Batch first = std::vector<NewEvent>{full};
  Batch second = first;
  EXPECT_EQ(first.data(), "d");
  first.add("a");
  second.add(NewEvent{"e", "u"});
  client.append(stream, first);
  client.append(stream, second);
  EXPECT_THAT(typed(client.read(stream)), ElementsAre("d:t", "a:none", "d:t", "e:u"));
}

// A batch keeps its events when it is copied, moved, or given its own data while it grows.
TEST_F(AttributesTest, BatchesAreValues) {
  Batch batch = {full, "", "a"};
  Batch copy = {"replaced"};
  copy = batch;
  std::string data = "da";
  for (int round = 0; round < 8; ++round) {
    batch.add(batch.data());
    data += data;
  }
  const Batch moved = std::move(batch);
  EXPECT_EQ(moved.data(), data);
  EXPECT_EQ(moved.size(), 11U);
  copy.add(NewEvent{"e", "u"});
  client.append(stream, copy);
  EXPECT_THAT(typed(client.read(stream)), ElementsAre("d:t", ":none", "a:none", "e:u"));
}

// Appending what was read, and converting it to JSON, keeps every attribute.
TEST_F(AttributesTest, CopiesKeepThem) {
  client.append(stream, {full, "plain"});
  const Page page = client.read(stream);
  client.append(stream, page);
  client.append(stream, {page[0], "plain"});
  nlohmann::json events = client.read(stream);
  ASSERT_EQ(events.size(), 6U);
  const nlohmann::json expected = {{{"data", "d"},
                                    {"type", "t"},
                                    {"subject", "s"},
                                    {"event_id", "i"},
                                    {"time", "1969-12-31T23:59:59.999999999Z"},
                                    {"metadata", R"({"a": 1})"}},
                                   {{"data", "plain"}}};
  for (std::size_t index = 0; index < events.size(); ++index) {
    events[index].erase("offset");
    events[index].erase("timestamp");
    EXPECT_EQ(events[index], expected[index % 2]) << index;
  }
}

// Attributes stay valid when their page is moved or shortened, and after the client is closed.
TEST_F(AttributesTest, LiveAsLongAsTheirPage) {
  client.append(stream, {full, NewEvent{"e", "u"}});
  std::optional<Page> first = client.read(stream);
  const Event event = (*first)[0];
  Page page = *std::move(first);
  first.reset();
  client.close();
  page.drop_front(1);
  EXPECT_EQ(event.subject(), "s");
  EXPECT_THAT(typed(page), ElementsAre("e:u"));
}

// A time in any unit is stored exactly, up to the limits of 64 bits.
TEST_F(AttributesTest, TimesInAnyUnit) {
  using Picoseconds = std::chrono::duration<std::int64_t, std::pico>;
  const std::vector<std::pair<EventTime, std::optional<Timestamp>>> times = {
      {Timestamp::min(), Timestamp::min()},
      {at(-9'223'372'036'854'775us), Timestamp(-9'223'372'036'854'775us)},
      {at(9'223'372'036s), Timestamp(9'223'372'036s)},
      {std::optional(at(-24h)), Timestamp(-24h)},
      {at(std::chrono::duration<double>(1'797'814'923.5)), Timestamp(1'797'814'923'500ms)},
      {at(Picoseconds(-1)), Timestamp(-1ns)},
      {std::optional<Timestamp>(), std::nullopt}};
  for (const auto &[given, stored] : times) {
    const auto offset = client.append(stream, {timed(given)}).first_offset;
    EXPECT_EQ(client.read(stream, {offset})[0].time(), stored) << offset;
  }
  EXPECT_EQ(nlohmann::json(client.read(stream)[0])["time"], "1677-09-21T00:12:43.145224192Z");
}

// A time that 64 bits of nanoseconds cannot hold is refused, and nothing is appended.
TEST_F(AttributesTest, TimesDoNotWrap) {
  const std::chrono::duration<double> not_a_number(std::numeric_limits<double>::quiet_NaN());
  auto async = kimberlite::AsyncClient::of(client);
  for (const EventTime time :
       {EventTime(at(9'223'372'037s)), EventTime(at(-9'223'372'036'854'776us)),
        EventTime(std::optional(at(std::chrono::hours::max()))), EventTime(at(not_a_number))}) {
    EXPECT_THROW(client.append(stream, {timed(time)}), kimberlite::InvalidArgumentError);
    const auto refused = async.append(stream, {"a", timed(time)}).wait();
    ASSERT_FALSE(refused);
    EXPECT_THAT(std::string(refused.error().detail()), HasSubstr("event 1's time"));
  }
  EXPECT_TRUE(client.read(stream).empty());
}

// Bad text is refused, by an exception or in a Result.
TEST_F(AttributesTest, BadTextIsRefused) {
  using kimberlite::Returns;
  EXPECT_THROW(client.append(stream, {NewEvent{"a", "\xff"}}), kimberlite::InvalidUtf8Error);
  EXPECT_THROW(kimberlite::from_cloud_events({}), kimberlite::InvalidArgumentError);
  EXPECT_EQ(kimberlite::from_cloud_events<Returns>("\xff").error().code(), ErrorCode::InvalidUtf8);
  EXPECT_EQ(kimberlite::to_cloud_event<Returns>({}, "\xff").error().code(), ErrorCode::InvalidUtf8);
}

// An event is still an aggregate that unpacks into three names, and braces still mean bytes.
TEST_F(AttributesTest, CodeWithoutAttributesCompiles) {
  static_assert(std::is_aggregate_v<Event> && std::is_trivially_copyable_v<Event>);
  Event made{7, "a", Timestamp(1s)};
  auto &[offset, data, timestamp] = made;
  static_assert(std::is_same_v<decltype(offset), kimberlite::Offset>);
  offset = 8;
  EXPECT_EQ(made.offset, 8U);
  EXPECT_EQ(data, "a");
  EXPECT_EQ(timestamp, Timestamp(1s));
  EXPECT_EQ(made.type(), std::nullopt);

  Batch batch = {{"abc", 2}, {"c"}, {}};
  batch.add({"def", 1});
  batch.add({"e"});
  batch.add({});
  client.append(stream, batch);
  client.append(stream, {{"f", "g"}});
  std::string all;
  for (const auto [number, bytes, committed] : client.read(stream)) {
    all += std::to_string(number) + bytes.string();
  }
  EXPECT_EQ(all, "0ab1c23d4e56f7g");
}

}  // namespace
