// Tests of the options structs, retries and stored values.

#include <gtest/gtest.h>

#include <chrono>
#include <cstdint>
#include <functional>
#include <future>
#include <nlohmann/json.hpp>
#include <string>
#include <tuple>
#include <type_traits>
#include <vector>

#include <kimberlite/kimberlite.hpp>
#include <kimberlite/testing.hpp>

namespace {

using namespace std::chrono_literals;
using kimberlite::AsyncClient;

class OptionsTest : public testing::Test {
 protected:
  kimberlite::Client client = kimberlite::testing::open();
  kimberlite::StreamId stream = client.create_stream("s", kimberlite::DataClass::NonPHI);
  AsyncClient async = AsyncClient::of(client);
};

// Both clients have the administrative calls, and reject an empty scope or a negative duration.
TEST_F(OptionsTest, AdministrativeCallsRunOnBothClients) {
  kimberlite::PlaceHoldOptions hold;
  hold.subject = "";
  EXPECT_THROW(async.place_hold("case", hold).get(), kimberlite::InvalidArgumentError);
  hold.subject = "patient/9";
  hold.in_advance = true;
  EXPECT_TRUE(async.place_hold("case", hold).get().created);
  EXPECT_FALSE(client.place_hold("case", hold).created);
  kimberlite::SetPolicyOptions policy;
  policy.keep_for = -1h;
  EXPECT_THROW(client.set_policy(policy), kimberlite::InvalidArgumentError);
}

// Names leave braced ids and structured bindings as they are, and cannot be combined with an id.
TEST_F(OptionsTest, NamesDoNotMakeIdsAmbiguous) {
  kimberlite::StreamAppend append{stream, {"a"}};
  const auto &[id, events, expected] = append;
  EXPECT_EQ(id, stream);
  append.stream_name = "s";
  EXPECT_THROW(client.transact({append}), kimberlite::InvalidArgumentError);
  append.stream = {};
  async.transact({append}).get();
  EXPECT_EQ(client.verify({stream.value}).count, 1U);
  EXPECT_EQ(async.verify(std::string("s")).get().count, 1U);
  static_assert(!std::is_convertible_v<kimberlite::Offset, kimberlite::StreamRef>);
  kimberlite::PlaceHoldOptions hold{stream};
  hold.stream_name = "s";
  EXPECT_THROW(client.place_hold("case", hold), kimberlite::InvalidArgumentError);
}

template <typename... Members>
constexpr bool are_member_functions(Members... /*members*/) {
  return (std::is_member_function_pointer_v<Members> && ...);
}

// An overload for names would make these pointers ambiguous.
TEST_F(OptionsTest, AdministrativeCallsHaveMemberPointers) {
  using kimberlite::CallOptions;
  using kimberlite::Client;
  using kimberlite::StreamId;
  static_assert(are_member_functions(
      &Client::prove, &Client::verify, &Client::verify_cluster, &Client::verify_locally,
      &Client::erase_offsets, &Client::erase_stream, &Client::delete_stream, &Client::skip_event));
  client.append(stream, {"a"});
  const CallOptions options;
  const std::function<kimberlite::Verification(Client &, StreamId, const CallOptions &)> verify =
      &Client::verify;
  EXPECT_EQ(verify(client, stream, options).count, 1U);
  EXPECT_EQ(std::invoke(&Client::verify, client, stream, options).count, 1U);
  EXPECT_EQ(std::async(&Client::verify, &client, stream, options).get().count, 1U);
  EXPECT_EQ(std::mem_fn(&AsyncClient::verify)(async, stream, options).get().count, 1U);
  EXPECT_EQ(client.verify(std::cref(stream)).count, 1U);  // It converts to a StreamId.
  EXPECT_THROW(client.verify({}), kimberlite::Error);
}

// Both clients read and append by name, with the same options as by id.
TEST_F(OptionsTest, NamesSelectStreams) {
  kimberlite::WriteOptions first;
  first.expected_offset = 0;
  client.append_named("s", {"a"}, first);
  EXPECT_THROW(client.append_named("s", {"a"}, first), kimberlite::OffsetMismatchError);
  EXPECT_EQ(async.append_named("s", {"b", "c"}).get().first_offset, 1U);
  EXPECT_EQ(client.read(stream).size(), 3U);
  kimberlite::PageOptions two;
  two.max_events = 2;
  EXPECT_EQ(client.read_named("s", two).size(), 2U);
  EXPECT_EQ(async.read_named("s").get().size(), 3U);
  std::string all;
  for (const auto event : client.events_named(std::string("s"), two)) {
    all += std::to_string(event.offset);
  }
  EXPECT_EQ(all, "012");
  EXPECT_EQ(client.subscribe_named("s").place().stream_id, stream);
  EXPECT_EQ(async.subscribe_named("s").get().place().stream_id, stream);
  EXPECT_THROW(client.read_named({}), kimberlite::InvalidArgumentError);
  EXPECT_THROW(async.append_named("missing", {"a"}).get(), kimberlite::StreamNotFoundError);
}

// Braced lists select the intended overload and members.
TEST_F(OptionsTest, BracedOptionsCompile) {
  EXPECT_EQ(client.create_stream("s", kimberlite::DataClass::NonPHI, {1min}), stream);
  EXPECT_EQ(async.create_stream("s", kimberlite::DataClass::NonPHI, {}).get(), stream);
  client.append(stream, {"a"}, {0});
  client.append(stream, {"b"}, {});
  client.transact({{stream, {"c"}}}, {}, {std::nullopt});
  EXPECT_EQ(async.append(stream, {"d"}, {1}).wait().error().stream_id(), stream);
  EXPECT_EQ(client.read(stream, {1, 1}).data(), "b");
  EXPECT_EQ(client.read(stream, {}).size(), 3U);
  EXPECT_EQ(client.events(stream, {0, 1}).next().value().data(), "a");
  EXPECT_EQ(client.subscribe(stream, {}).place().offset, 0U);
  EXPECT_EQ(client.subscribe(stream, {2}).next().value().data(), "c");
  EXPECT_EQ(client.read(stream, {.from_offset = 2}).data(), "c");
  EXPECT_EQ(client.read(stream, {.max_events = 1, .backwards = true}).data(), "c");
  EXPECT_EQ(client.events(stream, {.max_events = 1}).next().value().data(), "a");
  EXPECT_EQ(client.subscribe(stream, {.from_offset = 2}).next().value().data(), "c");
  EXPECT_THROW(client.append(stream, {"d"}, {.idempotent = true}),
               kimberlite::InvalidArgumentError);
}

// A cancelled or abandoned append happens once when it is retried, however far it got.
TEST_F(OptionsTest, RetriesAppendOnce) {
  const kimberlite::Batch events(std::vector<std::string>(1000, std::string(200, 'x')));
  constexpr std::uint64_t writes = 20;
  for (std::uint64_t write = 0; write < writes; ++write) {
    auto call = async.append(stream, events);
    call.cancel();
    if (const auto outcome = std::move(call).wait(); !outcome) {
      kimberlite::WriteOptions retry;
      retry.key = outcome.error().append_key();
      client.append(stream, events, retry);
    }
  }
  kimberlite::NewEvent payment{"paid"};
  payment.event_id = "payment-1";
  kimberlite::WriteOptions once;
  once.idempotent = true;
  async.append(stream, {payment}, once).future().wait_for(0ms);
  async.append(stream, {payment}, once).get();
  EXPECT_EQ(client.stream_info(stream).next_offset, writes * events.size() + 1);
}

// Places, ids and keys survive JSON with all 64 bits, and damaged ones are rejected.
TEST_F(OptionsTest, ValuesSurviveJson) {
  using kimberlite::Place;
  const auto reparsed = [](const nlohmann::json &json) {
    return nlohmann::json::parse(json.dump());
  };
  const Place place{UINT64_MAX, {UINT64_MAX - 1}, 7};
  EXPECT_EQ(reparsed(place).get<Place>(), place);
  EXPECT_EQ(reparsed(place.stream_id).get<kimberlite::StreamId>(), place.stream_id);
  const auto key = reparsed(kimberlite::AppendKey{UINT64_MAX - 2, 3}).get<kimberlite::AppendKey>();
  EXPECT_EQ(std::tuple(key.producer_id, key.sequence), std::tuple(UINT64_MAX - 2, 3U));
  EXPECT_THROW(nlohmann::json::object().get<Place>(), nlohmann::json::out_of_range);
  EXPECT_THROW(reparsed(-1).get<kimberlite::StreamId>(), kimberlite::InvalidArgumentError);
  EXPECT_THROW(reparsed(1e18).get<kimberlite::StreamId>(), kimberlite::InvalidArgumentError);
}

}  // namespace
