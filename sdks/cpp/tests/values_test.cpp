// Tests that values keep their meaning: times, names, and all of them in JSON.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cfloat>
#include <chrono>
#include <cmath>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include <nlohmann/json.hpp>

#include <kimberlite/kimberlite.hpp>
#include <kimberlite/testing.hpp>

namespace {

using namespace std::chrono_literals;
using kimberlite::At;
using kimberlite::Timestamp;
using nlohmann::json;
using testing::HasSubstr;

using Seconds = std::chrono::time_point<std::chrono::system_clock, std::chrono::seconds>;

class ValuesTest : public testing::Test {
 protected:
  /// Returns the only value of a statement.
  template <typename T>
  T one(const std::string &sql, const kimberlite::Params &params = {}) {
    return client.query(sql, params).as<T>().at(0);
  }

  /// Returns the error text of a call that is refused.
  template <typename Call>
  static std::string refusal(Call call) {
    try {
      call();
    } catch (const kimberlite::InvalidArgumentError &error) {
      return std::string(error.detail());
    }
    return "the call was not refused";
  }

  kimberlite::Client client = kimberlite::testing::open();
  kimberlite::StreamId stream = client.create_stream("events", kimberlite::DataClass::PHI);
};

// Named parameters bind in any order and own their names.
TEST_F(ValuesTest, NamedParameters) {
  using kimberlite::Param;
  const std::string sql = "SELECT :a || @b || $a";
  const Param a = Param::named(std::string("a"), std::string("x"));
  EXPECT_EQ(one<std::string>(sql, {Param::named("b", 7), a}), "x7x");
  EXPECT_THAT(refusal([&] { one<std::string>(sql, {a}); }), HasSubstr("\"@b\" has no value"));
  EXPECT_THAT(refusal([&] { one<std::string>(sql, {a, 7}); }), HasSubstr("or none"));
  const Param large = Param::named("b", UINT64_MAX);
  EXPECT_THAT(refusal([&] { one<std::string>(sql, {a, large}); }), HasSubstr("parameter b is"));
}

// The time columns of an event return its time, and conditions with times find it.
TEST_F(ValuesTest, TimesMeanTheSameMoment) {
  const Timestamp time = client.append(stream, {"a"}).timestamp;
  EXPECT_EQ(one<Seconds>("SELECT timestamp FROM events"),
            std::chrono::floor<std::chrono::seconds>(time));
  EXPECT_EQ(one<Timestamp>("SELECT timestamp_ns FROM events"), time);
  for (const std::string column : {"timestamp", "timestamp_ns"}) {
    const std::string count = "SELECT COUNT(*) FROM events WHERE " + column;
    EXPECT_EQ(one<int>(count + " > ?", {time - 1h}), 1);
    EXPECT_EQ(one<int>(count + " < ?", {time - 1h}), 0);
    EXPECT_EQ(one<int>(count + " < ?", {std::chrono::floor<std::chrono::hours>(time) + 2h}), 1);
    EXPECT_EQ(one<int>(count + " > ?", {std::optional(time + 1h)}), 0);
  }
}

// A time is returned unchanged in any unit, also before 1970 and on leap days.
TEST_F(ValuesTest, TimesAreReturned) {
  const Timestamp time(1'797'814'923s + 123'456'789ns);
  EXPECT_EQ(one<std::string>("SELECT ?", {time}), "2026-12-21T01:02:03.123456789Z");
  EXPECT_EQ(one<std::string>("SELECT ?", {Seconds(1'797'814'923s)}), "2026-12-21T01:02:03.000000Z");
  for (std::int64_t day = -719'528; day < 2'932'897; day += 1 + 97 * (day % 5 == 0)) {
    const Seconds there(std::chrono::hours(24) * day + 1s);
    const std::string text = kimberlite::internal::iso(kimberlite::internal::parts_of(there));
    const auto back = kimberlite::internal::parsed(text);
    ASSERT_TRUE(back) << text;
    ASSERT_EQ(back->seconds, there.time_since_epoch().count()) << text;
  }
  EXPECT_EQ(one<std::string>("SELECT ?", {Seconds(951'782'400s)}), "2000-02-29T00:00:00.000000Z");
  EXPECT_THAT(refusal([&] { one<std::string>("SELECT ?", {Seconds(1'000'000'000'000s)}); }),
              HasSubstr("parameter 1 is a time outside the years"));
}

// An integer can be read as a time if its unit is certain, and is refused otherwise.
TEST_F(ValuesTest, IntegersAsTimes) {
  const Timestamp second(1'797'814'923s);
  EXPECT_EQ(one<Timestamp>("SELECT 1797814923 AS at"), second);
  EXPECT_EQ(one<Timestamp>("SELECT 1797814923123 AS at_ms"), second + 123ms);
  EXPECT_EQ(one<Timestamp>("SELECT 1797814923123456 AS AT_US"), second + 123'456us);
  EXPECT_EQ(one<Timestamp>("SELECT 1797814923123456789 AS at_ns"), second + 123'456'789ns);
  EXPECT_EQ(one<Timestamp>("SELECT 1797814923123456789 AS at"), second + 123'456'789ns);
  EXPECT_EQ(one<Timestamp>("SELECT -1 AS born_ms"), Timestamp(-1ms));
  EXPECT_EQ(one<Timestamp>("SELECT datetime(1797814923, 'unixepoch')"), second);
  EXPECT_EQ(one<Timestamp>("SELECT '2026-12-21T03:02:03.5+02:00'"), second + 500ms);
  EXPECT_EQ(one<Timestamp>("SELECT '1969-12-31'"), Timestamp(-24h));
  EXPECT_EQ(one<std::optional<Timestamp>>("SELECT NULL"), std::nullopt);
  for (const char *wrong : {"1797814923123", "'soon'", "'2026-02-30'", "'2026-01-01T25:00'",
                            "'2026-01-01x'", "100000000000000000 / 1000000"}) {
    EXPECT_THAT(refusal([&] { one<Timestamp>(std::string("SELECT ") + wrong + " AS at"); }),
                HasSubstr("the column at does not hold a time"))
        << wrong;
  }
  EXPECT_THAT(refusal([&] { one<Timestamp>("SELECT 2461395.5 AS julian"); }),
              testing::Not(HasSubstr("nothing")));
  // 64-bit nanoseconds end in the year 2262.
  EXPECT_THAT(refusal([&] { one<Timestamp>("SELECT '2500-01-01' AS at"); }),
              HasSubstr("does not hold a time"));
  EXPECT_EQ(one<Seconds>("SELECT '2500-01-01' AS at"), Seconds(16'725'225'600s));
}

// A query at an event's own time includes that event, in any unit.
TEST_F(ValuesTest, AsOfAnEventsOwnTime) {
  const char *sql = "SELECT COUNT(*) FROM events";
  for (int number = 1; number <= 20; ++number) {
    const Timestamp time = client.append(stream, {"a"}).timestamp;
    const auto cut = std::chrono::floor<std::chrono::microseconds>(time);
    EXPECT_EQ(client.query_at(At::time(time), sql).as<int>().at(0), number);
    EXPECT_EQ(client.query_at(At::time(cut), sql).as<int>().at(0), number);
  }
  EXPECT_EQ(At::time(Seconds(5s)).value(), 5'999'999'999U);
  EXPECT_EQ(At::time(std::chrono::floor<std::chrono::hours>(Timestamp(2h))).value(),
            7'200'000'000'000U);
  EXPECT_EQ(At::time(Seconds(-5s)).value(), 0U);
  EXPECT_EQ(At::time(Seconds::max()).value(), UINT64_MAX);
}

enum class Ward : std::uint8_t { Surgery = 3 };

// Enums become their numbers, and the recommended SQL for a list works.
TEST_F(ValuesTest, ParametersOfManyTypes) {
  EXPECT_EQ(one<int>("SELECT ?", {Ward::Surgery}), 3);
  EXPECT_EQ(one<Ward>("SELECT ?", {Ward::Surgery}), Ward::Surgery);
  EXPECT_EQ(one<int>("WITH t AS (SELECT 1 AS id UNION SELECT 2) SELECT id FROM t WHERE id IN "
                     "(SELECT value FROM json_each(?))",
                     {json({2, 3}).dump()}),
            2);
  using std::chrono::year;
  EXPECT_EQ(one<std::string>("SELECT ?", {year(2026) / 12 / 21}), "2026-12-21");
  EXPECT_THAT(refusal([&] { one<std::string>("SELECT ?", {year(2026) / 2 / 30}); }),
              HasSubstr("not a date"));
}

// A float has the value's digits, or the read fails and names the column but not the value.
TEST_F(ValuesTest, FloatsAreNotRounded) {
  for (const float kept : {0.1F, -36.6F, 1e-45F, 16'777'216.0F, FLT_MAX, HUGE_VALF}) {
    EXPECT_EQ(one<float>("SELECT ?", {static_cast<double>(kept)}), kept);
  }
  EXPECT_EQ(one<float>("SELECT 0.1"), 0.1F);
  EXPECT_EQ(one<float>("SELECT 0.100000001"), 0.1F);
  EXPECT_EQ(one<float>("SELECT 1234.567017"), 1234.567F);
  EXPECT_EQ(one<float>("SELECT 3.4028235e38"), FLT_MAX);
  EXPECT_EQ(one<std::optional<float>>("SELECT 16777216"), 16'777'216.0F);
  for (const std::string lost : {"16777217", "123456790", "16777217.0", "1234567.89", "1.0 / 3",
                                 "1e300", "-1e300", "1e-60"}) {
    EXPECT_EQ(refusal([&] { one<std::optional<float>>("SELECT " + lost + " AS dose"); }),
              "the value in the column dose does not fit into a float; read it as a double")
        << lost;
  }
}

// An integer that is out of range names its column, and a missing cell is not NULL.
TEST_F(ValuesTest, NoValueIsInvented) {
  const kimberlite::QueryResult rows = client.query("SELECT 256 AS ward");
  EXPECT_THAT(refusal([&] { rows.as<std::uint8_t>(); }), HasSubstr("column ward does not fit"));
  EXPECT_THAT(refusal([&] { rows.as<Ward>(); }), HasSubstr("column ward does not fit"));
  for (const kimberlite::Value missing : {rows[0][1], rows[1][0], rows[0][""]}) {
    EXPECT_THROW(missing.as<std::optional<int>>(), kimberlite::InvalidArgumentError);
  }
}

// Access by a repeated name is an error; access by index works.
TEST_F(ValuesTest, RepeatedNames) {
  const kimberlite::QueryResult rows = client.query("SELECT 1 AS id, 2 AS id, 3 AS more");
  EXPECT_EQ(rows[0][0].as<int>() + rows[0][1].as<int>() + rows[0]["more"].as<int>(), 6);
  EXPECT_EQ((rows.as<int, int, int>().size()), 1U);
  const auto twice = HasSubstr("several columns are called id; give each its own name");
  EXPECT_THAT(refusal([&] { rows[0]["id"].as<int>(); }), twice);
  EXPECT_THAT(refusal([&] { json(rows[0]).dump(); }), twice);
  const kimberlite::QueryResult nulls = client.query("SELECT NULL AS id, 2 AS id");
  EXPECT_THAT(refusal([&] { json(nulls[0]).dump(); }), twice);
}

// Rows and events can be converted to JSON with their values, and bytes that are not text are
// refused.
TEST_F(ValuesTest, JsonHasTheValues) {
  const kimberlite::QueryResult rows = client.query(
      "SELECT 9223372036854775807 AS id, 1.5 AS f, 'é' AS text, x'7b7d' AS data, NULL AS none "
      "UNION ALL SELECT 2, 2.5, '', x'', 0");
  const json all = rows;
  ASSERT_EQ(all.size(), 2U);
  EXPECT_EQ(
      all[0],
      json({{"id", INT64_MAX}, {"f", 1.5}, {"text", "é"}, {"data", "{}"}, {"none", nullptr}}));
  client.append(stream, {R"({"patient": 7})", "\xff"});
  const kimberlite::Page page = client.read(stream);
  const json events = page;
  EXPECT_EQ(events[0]["offset"], 0);
  EXPECT_EQ(events[0]["data"], R"({"patient": 7})");
  EXPECT_EQ(one<Timestamp>("SELECT ?", {events[0]["timestamp"].get<std::string>()}),
            page[0].timestamp);
  EXPECT_THROW(events[1].dump(), json::type_error);
}

// A decimal is read as its digits, or as a number.
TEST_F(ValuesTest, Decimals) {
  const std::string cast = "SELECT decimal(?, 38, 2)";
  EXPECT_EQ(one<std::string>(cast, {"12345678901234567890.1"}), "12345678901234567890.10");
  EXPECT_EQ(one<double>(cast, {"-0.1"}), -0.1);
  EXPECT_EQ(one<float>(cast, {"-0.1"}), -0.1F);
  EXPECT_EQ(one<int>(cast, {"70"}), 70);
  EXPECT_THAT(refusal([&] { one<int>(cast, {"0.5"}); }), HasSubstr("holds a decimal"));
  EXPECT_THAT(refusal([&] { one<double>("SELECT '7'"); }), HasSubstr("not a number"));
}

}  // namespace
