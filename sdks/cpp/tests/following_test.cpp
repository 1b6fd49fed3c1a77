// Tests of acting for a person, transactions, filters and followers that the shared scenarios do
// not cover: lifetimes, conversions, loops that are left early, and the asynchronous client.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <cstdint>
#include <functional>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

#include <nlohmann/json.hpp>

#include <kimberlite/kimberlite.hpp>
#include <kimberlite/testing.hpp>

namespace {

using kimberlite::AsyncClient;
using kimberlite::Client;
using kimberlite::DataClass;
using kimberlite::ErrorCode;
using kimberlite::Event;
using kimberlite::Filter;
using kimberlite::FollowOptions;
using kimberlite::InvalidArgumentError;
using kimberlite::NewEvent;
using kimberlite::Page;
using kimberlite::Place;
using kimberlite::StreamId;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::ThrowsMessage;

// A lone string does not become a list of characters, and clients still cannot be copied.
static_assert(!std::is_convertible_v<std::string, kimberlite::OneOf<std::string>>);
static_assert(!std::is_convertible_v<decltype("x"), kimberlite::OneOf<std::string>>);
static_assert(!std::is_copy_constructible_v<Client> && !std::is_copy_constructible_v<AsyncClient>);
static_assert(std::is_nothrow_move_constructible_v<Client>);

class FollowingTest : public testing::Test {
 protected:
  /// The person of each event of `a`.
  std::vector<std::string> writers() {
    std::vector<std::string> people;
    for (const Event event : client.events(a, {0, std::nullopt, 0, kimberlite::Filter{}})) {
      people.emplace_back(event.acting_for().value_or("nobody"));
    }
    return people;
  }

  /// Makes each call for a person of its own, whom `_audit` must then name.
  template <typename Any>
  void expect_audited(Any &parent,
                      const std::vector<std::pair<std::string, std::function<void(Any)>>> &calls) {
    for (const auto &[person, call] : calls) {
      call(parent.acting_for(person));
      const auto found =
          client.query("SELECT 1 FROM _audit WHERE text ->> 'acting_for' = ?", {person});
      EXPECT_FALSE(found.empty()) << person;
    }
  }

  Client client = kimberlite::testing::open();
  StreamId a = client.create_stream("a", DataClass::PHI);
  StreamId b = client.create_stream("b", DataClass::PHI);
};

// Every kind of write records the person, in both clients and through AsyncClient::of.
TEST_F(FollowingTest, EveryWriteNamesThePerson) {
  const std::uint64_t producer = client.open_producer();
  auto async = AsyncClient::of(client);
  client.acting_for("1").append(a, {"x"});
  client.acting_for("2").append(a, {"x"}, {std::nullopt, kimberlite::AppendKey{producer, 1}});
  client.acting_for("3").transact({{a, {"x"}}});
  client.acting_for("-").acting_for("4").transact(
      {{a, {"x"}}}, {}, {std::nullopt, kimberlite::AppendKey{producer, 2}});
  async.acting_for("5").append(a, {"x"}).get();
  async.acting_for("6").append(a, {"x"}, {std::nullopt, kimberlite::AppendKey{producer, 3}}).get();
  async.acting_for("7").transact({{a, {"x"}}}).get();
  async.acting_for("8")
      .transact({{a, {"x"}}}, {}, {std::nullopt, kimberlite::AppendKey{producer, 4}})
      .get();
  auto outlives = AsyncClient::of(client.acting_for("9"));
  outlives.append(a, {"x"}).get();
  async.append(a, {"x"}).get();
  EXPECT_THAT(writers(), ElementsAre("1", "2", "3", "4", "5", "6", "7", "8", "9", "nobody"));
}

// Every kind of read leaves the person in the audit trail.
TEST_F(FollowingTest, EveryReadNamesThePerson) {
  client.append(a, {"x"});
  const char *sql = "SELECT * FROM a";
  expect_audited<Client>(
      client,
      {{"read", [&](Client c) { c.read(a); }},
       {"read_filtered", [&](Client c) { c.read(a, {0, std::nullopt, 0, kimberlite::Filter{}}); }},
       {"events", [&](Client c) { c.events(a).next(); }},
       {"events_filtered",
        [&](Client c) { c.events(a, {0, std::nullopt, 0, kimberlite::Filter{}}).next(); }},
       {"subscribe", [&](Client c) { c.subscribe(a).next(); }},
       {"subscribe_filtered", [&](Client c) { c.subscribe(a, {0, kimberlite::Filter{}}).next(); }},
       {"follow", [&](Client c) { c.follow().next(); }},
       {"reader", [&](Client c) { c.reader("one").next(); }},
       {"query", [&](Client c) { c.query(sql); }},
       {"query_cursor", [&](Client c) { c.query_cursor(sql).next(); }},
       {"verify_locally", [&](Client c) { c.verify_locally(a); }}});
  auto async = AsyncClient::of(client);
  expect_audited<AsyncClient>(
      async, {{"async read", [&](AsyncClient c) { c.read(a).get(); }},
              {"async read_filtered",
               [&](AsyncClient c) { c.read(a, {0, std::nullopt, 0, kimberlite::Filter{}}).get(); }},
              {"async subscribe", [&](AsyncClient c) { c.subscribe(a).get().next(); }},
              {"async subscribe_filtered",
               [&](AsyncClient c) { c.subscribe(a, {0, kimberlite::Filter{}}).get().next(); }},
              {"async follow", [&](AsyncClient c) { c.follow().get().next(); }},
              {"async reader", [&](AsyncClient c) { c.reader("two").get().next(); }},
              {"async query", [&](AsyncClient c) { c.query(sql).get(); }},
              {"async query_cursor", [&](AsyncClient c) { c.query_cursor(sql).get().next(); }},
              {"async verify_locally", [&](AsyncClient c) { c.verify_locally(a).get(); }}});
}

// An acting client keeps the connections open, frees its handle, and ends with an explicit close.
TEST_F(FollowingTest, ActingClientLifetime) {
  Client alone = kimberlite::testing::open().acting_for("ann").acting_for("bob");
  alone.append(alone.create_stream("s", DataClass::PHI), {"x"});

  KmbClient *released = client.acting_for("ann").get();
  EXPECT_EQ(kmb_delete_reader(released, "n", 1, nullptr, nullptr), KMB_ERR_CLOSED);
  Client acting = client.acting_for("ann");
  auto subscription = acting.subscribe(a);
  acting.close();
  client.append(a, {"x"});
  EXPECT_EQ(subscription.next()->size(), 1U);

  acting = client.acting_for("ann");
  client.close();
  EXPECT_THROW(acting.read(a), kimberlite::ClosedError);
  EXPECT_THROW(alone.acting_for(""), InvalidArgumentError);
}

// Calls go on until the last of the clients that share a queue is destroyed.
TEST_F(FollowingTest, ActingAsyncClientsShareTheQueue) {
  auto subscription = client.subscribe(a);
  std::optional async(AsyncClient::of(client, AsyncClient::Completions::Polled));
  auto first = async->acting_for("ann").next(subscription);
  std::optional acting(async->acting_for("bob"));
  EXPECT_EQ(acting->descriptor(), async->descriptor());
  EXPECT_EQ(async->acting_for<kimberlite::Returns>("").error().code(), ErrorCode::InvalidArgument);
  async.reset();
  acting->append(a, {"x"}).get();
  EXPECT_EQ(std::move(first).get()->size(), 1U);
  auto second = acting->next(subscription);
  acting.reset();
  EXPECT_EQ(std::move(second).wait().error().code(), ErrorCode::Cancelled);
}

// The attributes stay with their events when the appends have different ones.
TEST_F(FollowingTest, TransactionJoinsBatches) {
  client.append(b, {"old"});
  NewEvent about{"b2"};
  about.subject = "s";
  const auto done = client.transact(
      {{a, {NewEvent{"a0", "t"}, "a1"}, 0}, {b, {"b1", about, NewEvent{"b3", "u"}}}});
  EXPECT_THAT(done.first_offsets, ElementsAre(0, 1));
  FollowOptions options;
  options.from = {done.position};
  std::vector<std::string> found;
  for (const Event event : client.follow(options)) {
    EXPECT_EQ(event.timestamp, done.timestamp);
    found.push_back(event.data.string() + std::string(event.type().value_or("-")) +
                    std::string(event.subject().value_or("-")));
    if (found.size() == 5) break;
  }
  EXPECT_THAT(found, ElementsAre("a0t-", "a1--", "b1--", "b2-s", "b3u-"));
}

// Values that the library would take for "any" or "none" are refused.
TEST_F(FollowingTest, TransactionRefusesWhatItCannotConvert) {
  NewEvent ancient{"x"};
  ancient.time = std::chrono::time_point<std::chrono::system_clock, std::chrono::seconds>::min();
  EXPECT_THAT([&] { client.transact({{a, {"x"}}, {b, {ancient}}}); },
              ThrowsMessage<InvalidArgumentError>(HasSubstr("event 1's time")));
  EXPECT_THROW(client.transact({{a, {"x"}, KMB_ANY_OFFSET}}), InvalidArgumentError);
  EXPECT_THROW(client.transact({{a, {"x"}}}, {}, {std::nullopt, kimberlite::AppendKey{}}),
               InvalidArgumentError);
  auto async = AsyncClient::of(client);
  EXPECT_EQ(async.transact({}).wait().error().code(), ErrorCode::InvalidArgument);
  EXPECT_EQ(async.transact({{a, {"x"}}}, {{b, 1}}).wait().error().code(),
            ErrorCode::OffsetMismatch);
  EXPECT_TRUE(client.read(a).empty());
}

// An empty list would show everything, so every call refuses it.
TEST_F(FollowingTest, EmptyListsAreRefused) {
  Filter filter;
  filter.subjects = std::set<std::string>();
  EXPECT_THAT([&] { client.read(a, {0, std::nullopt, 0, filter}); },
              ThrowsMessage<InvalidArgumentError>(HasSubstr("subjects is empty")));
  filter = Filter();
  filter.types = {};
  EXPECT_THROW(client.events(a, {0, std::nullopt, 0, filter}), InvalidArgumentError);
  EXPECT_THROW(client.subscribe(a, {0, filter}), InvalidArgumentError);
  FollowOptions options;
  options.data_classes = {};
  EXPECT_THROW(client.follow(options), InvalidArgumentError);
  auto async = AsyncClient::of(client);
  EXPECT_EQ(async.reader("r", options).wait().error().code(), ErrorCode::InvalidArgument);
  options.data_classes = {DataClass{32}};
  EXPECT_THROW(client.follow(options), kimberlite::InvalidDataClassError);
}

// Offsets are those of the stream wherever they appear, also in the rest of a page.
TEST_F(FollowingTest, FilteredEventsHaveGaps) {
  client.acting_for("ann", "care")
      .append(a, {"0", NewEvent{"1", "x"}, "2", NewEvent{"3", "y"}, "4"});
  EXPECT_EQ(
      client.read(a, {0, std::nullopt, 0, kimberlite::Filter{std::vector<std::string_view>{"y"}}})
          .first_offset(),
      3U);
  auto events = client.events(a, {0, std::nullopt, 0, kimberlite::Filter{{"x", "y"}}});
  EXPECT_EQ((*events.begin()).offset, 1U);
  const Page rest = events.next().value();
  EXPECT_EQ(rest.first_offset(), 3U);
  EXPECT_EQ(rest.resume_offset(), 5U);
  EXPECT_EQ(rest[0].stream_id(), a);
  EXPECT_THAT(kimberlite::to_cloud_event(rest[0], "/a"),
              HasSubstr(R"("id":"3-)" +
                        std::to_string(rest[0].timestamp.time_since_epoch().count()) + '"'));
  const nlohmann::json json = rest[0];
  EXPECT_EQ(json["offset"], 3);
  EXPECT_EQ(json["stream"], "a");
  EXPECT_EQ(json["purpose"], "care");

  const Page plain = client.read(a);
  EXPECT_FALSE(plain[1].place_after() || plain[1].stream() || plain[1].acting_for());
  EXPECT_FALSE(nlohmann::json(plain[1]).contains("position"));
}

// The place is after the event at which a loop was left, not after its page.
TEST_F(FollowingTest, PlaceAfterALoop) {
  const auto position = client.transact({{a, {"a0", "a1"}}, {b, {"b0"}}}).position;
  auto follower = client.follow();
  EXPECT_EQ((*follower.begin()).data.text(), "a0");
  FollowOptions options;
  options.from = follower.place();
  EXPECT_EQ(options.from, (Place{position, a, 1}));
  auto resumed = client.follow(options);
  EXPECT_EQ((*resumed.begin()).data.text(), "a1");
  for (const Event event : follower) {
    if (event.stream_id() == b) break;
  }
  EXPECT_FALSE(follower.place() < (Place{position, b, 1}));
  EXPECT_THROW(client.reader("r", options), InvalidArgumentError);

  auto plain = client.subscribe(a);
  EXPECT_EQ((*plain.begin()).offset, 0U);
  EXPECT_EQ(plain.place().offset, 1U);
  plain.close();
  EXPECT_THROW(plain.place(), kimberlite::ClosedError);
}

// The asynchronous client opens, commits, lists and deletes; waiting for an owner can be cancelled.
TEST_F(FollowingTest, NamedReaderAsynchronously) {
  client.append(a, {"0", "1"});
  auto async = AsyncClient::of(client);
  {
    kimberlite::NamedReader reader = async.reader("r").get();
    const Page page = async.next(reader).get().value();
    async.commit(reader, page[0]).get();
    const auto readers = async.readers().get();
    ASSERT_EQ(readers.size(), 1U);
    EXPECT_EQ(readers[0].place, page[0].place_after());
    EXPECT_EQ(readers[0].principal, page[0].written_by());
    EXPECT_EQ(readers[0].lag_events, 1U);
    const Page plain = client.read(a);
    EXPECT_THROW(reader.commit(plain[1]), InvalidArgumentError);
    EXPECT_EQ(async.commit(reader, plain[1]).wait().error().code(), ErrorCode::InvalidArgument);
    auto waiting = async.reader("r");
    waiting.cancel();
    EXPECT_EQ(std::move(waiting).wait().error().code(), ErrorCode::Cancelled);
  }
  // Destroying it has released it.
  auto next = client.reader("r");
  EXPECT_EQ((*next.begin()).offset, 1U);
  async.delete_reader("r").get();
  EXPECT_THROW(next.commit(next.place()), kimberlite::ReaderTakenError);
}

}  // namespace
