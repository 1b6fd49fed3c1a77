// Runs the shared scenarios through this SDK. test-fixtures/README.md describes the language and
// what a runner does.
//
//   scenarios FILE.json

#include <chrono>
#include <fstream>
#include <iostream>
#include <map>
#include <optional>
#include <stdexcept>
#include <string>
#include <variant>
#include <vector>

#include <kimberlite/kimberlite.hpp>

#include "scenario_generated_admin.hpp"
#include "scenario_generated_options.hpp"
#include "scenario_values.hpp"

namespace {

using kimberlite::Client;
using scenario::Json;
using scenario::Mistake;

struct Counts {
  int executed = 0, steps = 0, checks = 0, failed = 0;
};

kimberlite::DataClass class_of(const Json &value) {
  using kimberlite::DataClass;
  if (value.is_number()) return DataClass{value.get<std::uint8_t>()};
  for (const DataClass one : {DataClass::PHI, DataClass::NonPHI, DataClass::Deidentified}) {
    if (value == kimberlite::name(one)) return one;
  }
  throw Mistake("there is no data class " + value.dump());
}

/// The arguments of a step.
class Arguments {
 public:
  explicit Arguments(const Json &all) : all_(all) {}

  const Json &all() const { return all_; }

  bool has(const char *key) const { return all_.contains(key); }

  const Json &operator[](const char *key) const {
    static const Json nothing;
    return has(key) ? all_.at(key) : nothing;
  }

  std::string text(const char *key, const char *usual) const {
    return (*this)[key].is_string() ? (*this)[key].get<std::string>() : usual;
  }

  std::uint64_t number(const char *key, std::uint64_t usual) const {
    return has(key) ? scenario::unsigned_of((*this)[key]) : usual;
  }

  kimberlite::Timeout timeout() const {
    return has("timeout_ms")
               ? kimberlite::Timeout(std::chrono::milliseconds(number("timeout_ms", 0)))
               : std::nullopt;
  }

  std::vector<kimberlite::NewEvent> events() const {
    std::vector<kimberlite::NewEvent> events;
    for (const Json &data : (*this)["events"]) {
      const std::size_t index = events.size();
      events.push_back({scenario::bytes_of(data), text_at("types", index),
                        text_at("subjects", index), text_at("event_ids", index),
                        time_at("times", index), text_at("metadata", index)});
    }
    return events;
  }

  kimberlite::DataClass data_class(const char *key) const { return class_of((*this)[key]); }

  bool flag(const char *key) const { return has(key) && (*this)[key].get<bool>(); }

  kimberlite::PageOptions page_options(const char *page_size) const {
    kimberlite::PageOptions options{number("from_offset", 0), number(page_size, 1000),
                                    number("max_bytes", 0)};
    if (has_filter()) options.filter = filter();
    scenario::add_read_options(*this, options);
    options.min_position = number("min_position", 0);
    options.timeout = timeout();
    return options;
  }

  bool has_filter() const { return has("with_types") || has("with_subjects"); }

  kimberlite::Filter filter() const { return {texts("with_types"), texts("with_subjects")}; }

  /// A list may be shorter than that to which it belongs.
  Json element(const char *key, std::size_t index) const {
    return index < (*this)[key].size() ? (*this)[key].at(index) : Json();
  }

 private:
  kimberlite::OneOf<std::string> texts(const char *key) const {
    if (!has(key)) return kimberlite::OneOf<std::string>::any();
    return (*this)[key].get<std::vector<std::string>>();
  }

  std::optional<std::string> text_at(const char *key, std::size_t index) const {
    const Json value = element(key, index);
    return value.is_null() ? std::nullopt : std::optional(value.get<std::string>());
  }

  kimberlite::EventTime time_at(const char *key, std::size_t index) const {
    const Json value = element(key, index);
    if (value.is_null()) return std::nullopt;
    return kimberlite::Timestamp(std::chrono::nanoseconds(scenario::signed_of(value)));
  }

  const Json &all_;
};

/// The operations, and the arguments that each has in addition to the common ones.
const std::map<std::string, std::vector<std::string>> operations = {
    {"connect", {"tenant", "token", "addresses", "options"}},
    {"close", {"subscription"}},
    {"create_stream", {"name", "data_class", "exact_name"}},
    {"append",
     {"stream", "events", "types", "subjects", "event_ids", "times", "metadata", "expected_offset",
      "condition_subjects", "condition_offsets"}},
    {"append_with_key",
     {"stream", "events", "types", "subjects", "event_ids", "times", "metadata", "expected_offset",
      "producer_id", "sequence", "condition_subjects", "condition_offsets"}},
    {"read", {"stream", "from_offset", "max_events", "max_bytes", "min_position"}},
    {"read_all", {"stream", "from_offset", "page_events", "with_types", "with_subjects"}},
    {"subscribe", {"stream", "from_offset", "subscription", "with_types", "with_subjects"}},
    {"next", {"subscription", "wanted"}},
    {"take", {"subscription", "wanted"}},
    {"acting_for", {"user", "purpose", "as"}},
    {"transact",
     {"streams", "counts", "event_ids", "condition_streams", "offsets", "events", "types",
      "subjects", "unchanged_streams", "unchanged_offsets", "producer_id", "sequence",
      "condition_subjects", "condition_offsets"}},
    {"read_filtered", {"stream", "from_offset", "max_events", "with_types", "with_subjects"}},
    {"follow",
     {"subscription", "prefix", "data_classes", "with_types", "with_subjects", "from_position",
      "from_now", "from_stream", "from_offset"}},
    {"place", {"subscription"}},
    {"reader",
     {"name", "subscription", "prefix", "data_classes", "with_types", "with_subjects",
      "from_position", "from_now"}},
    {"consume",
     {"name", "prefix", "wanted", "fail_offsets", "removals", "partitions", "max_attempts",
      "backoff_ms", "max_backoff_ms"}},
    {"commit", {"subscription", "event"}},
    {"from_cloud_events", {"json"}},
    {"to_cloud_events", {"stream", "source"}},
    {"query", {"sql", "params", "times", "at_position", "at_timestamp_ns", "min_position"}},
    {"stream_info", {"stream", "name"}},
};

/// The open objects of a scenario, and its operations.
class World {
 public:
  /// Runs an operation, and returns the fields of its result or of its error.
  Json call(const std::string &operation, const Json &arguments) {
    try {
      return operate(operation, Arguments(arguments));
    } catch (const kimberlite::Error &error) {
      return {{"error", error.name()},
              {"error_detail", std::string(error.detail())},
              {"error_reason", static_cast<std::uint64_t>(error.reason())},
              {"error_stream_id", error.stream_id().value_or(kimberlite::StreamId{}).value},
              {"error_retryable", error.retryable()}};
    }
  }

 private:
  Json operate(const std::string &operation, const Arguments &a) {
    if (operation == "connect") return connect(a);
    if (operation == "next") return next(a);
    if (operation == "take") return take(a);
    if (operation == "place") return place(a);
    if (operation == "commit") return commit(a);
    if (operation == "from_cloud_events") return from_cloud_events(a);
    if (operation == "close" && a.has("subscription")) {
      subscription(a).close();
      return Json::object();
    }
    Client &client = found(clients_, a.text("client", "main"), "client");
    if (scenario::admin_calls.count(operation) != 0) {
      return scenario::run_admin(operation, a.all(), client, a.timeout(),
                                 [this](const Json &value) { return stream_of(value); });
    }
    if (operation == "close") return client.close(), Json::object();
    if (operation == "create_stream") return create_stream(client, a);
    if (operation == "append" || operation == "append_with_key") return append(client, a);
    if (operation == "acting_for") return acting_for(client, a);
    if (operation == "transact") return transact(client, a);
    if (operation == "read" || operation == "read_filtered") return read(client, a, operation);
    if (operation == "read_all") return read_all(client, a);
    if (operation == "to_cloud_events") return to_cloud_events(client, a);
    if (operation == "subscribe") return subscribe(client, a);
    if (operation == "follow") return keep(a, client.follow(follow_options(a)));
    if (operation == "reader") return keep(a, client.reader(a.text("name", ""), follow_options(a)));
    if (operation == "consume") return consume(client, a);
    if (operation == "query") return query(client, a);
    if (operation == "stream_info") return stream_info(client, a);
    throw scenario::Mistake("there is no operation " + operation);
  }

  template <typename T>
  static T &found(std::map<std::string, T> &all, const std::string &name, const char *what) {
    const auto entry = all.find(name);
    if (entry == all.end()) throw Mistake("there is no " + std::string(what) + " " + name);
    return entry->second;
  }

  /// A subscription or a named reader, and the pages of its last `next`.
  struct Live {
    std::variant<kimberlite::Subscription, kimberlite::NamedReader> source;
    std::vector<kimberlite::Page> pages{};
  };

  Live &live(const Arguments &a) {
    return found(subscriptions_, a.text("subscription", "sub"), "subscription");
  }

  kimberlite::Subscription &subscription(const Arguments &a) {
    return std::visit([](auto &one) -> kimberlite::Subscription & { return one; }, live(a).source);
  }

  Json keep(const Arguments &a, decltype(Live::source) source) {
    subscriptions_.insert_or_assign(a.text("subscription", "sub"), Live{std::move(source)});
    return Json::object();
  }

  kimberlite::StreamId stream(const Arguments &a) { return stream_of(a["stream"]); }

  /// A stream by its name or id; 0 for none.
  kimberlite::StreamId stream_of(const Json &value) {
    if (value.is_string()) return found(streams_, value.get<std::string>(), "stream");
    return {value.is_null() ? 0 : scenario::unsigned_of(value)};
  }

  Json connect(const Arguments &a) {
    kimberlite::Options options;
    for (const Json &address : a["addresses"]) options.addresses.push_back(address);
    options.tenant_id = a.number("tenant", 1);
    options.auth_token = a.text("token", "");
    for (const auto &[name, value] : a["options"].items()) set(options, name, value);
    clients_.insert_or_assign(a.text("client", "main"), Client::connect(options));
    return Json::object();
  }

  /// Sets an option by its name in spec/api.toml.
  static void set(kimberlite::Options &options, const std::string &wanted, const Json &value) {
    bool known = false;
    kimberlite::Options::each(options, [&](std::string_view name, auto &field) {
      if (name != wanted) return;
      known = true;
      using Field = std::decay_t<decltype(field)>;
      if constexpr (std::is_same_v<Field, std::string>) {
        field = value.get<std::string>();
      } else {
        field = Field(scenario::unsigned_of(value));
      }
    });
    if (!known) throw Mistake("there is no option " + wanted);
  }

  Json create_stream(Client &client, const Arguments &a) {
    const std::string name = a.text("name", "");
    const kimberlite::DataClass data_class = class_of(a["data_class"]);
    const kimberlite::StreamId id =
        client.create_stream(name, data_class, {a.flag("exact_name"), a.timeout()});
    streams_[name] = id;
    return {{"stream_id", scenario::integer(id.value)}};
  }

  kimberlite::WriteOptions write_options(const Arguments &a) {
    kimberlite::WriteOptions options;
    options.timeout = a.timeout();
    if (a.has("expected_offset")) options.expected_offset = a.number("expected_offset", 0);
    if (a.has("sequence")) options.key = {a.number("producer_id", 0), a.number("sequence", 0)};
    scenario::add_append_options(a, options);
    for (const Json &subject : a["condition_subjects"]) {
      const std::size_t index = options.conditions.size();
      options.conditions.push_back({subject.get<std::string>(),
                                    scenario::unsigned_of(a.element("condition_offsets", index)),
                                    stream_of(a.element("condition_streams", index))});
    }
    return options;
  }

  Json append(Client &client, const Arguments &a) {
    const kimberlite::AppendResult done =
        a.has("create_stream") && a["stream"].is_string()
            ? client.append_named(a.text("stream", ""), a.events(), write_options(a))
            : client.append(stream(a), a.events(), write_options(a));
    return {{"first_offset", scenario::integer(done.first_offset)},
            {"repeated", done.repeated == kimberlite::Repeat::Yes},
            {"count", done.count},
            {"timestamp_ns", nanoseconds(done.timestamp)},
            {"position", scenario::integer(done.position)}};
  }

  Json acting_for(const Client &client, const Arguments &a) {
    Client acting = client.acting_for(a.text("user", ""), a.text("purpose", ""));
    clients_.insert_or_assign(a.text("as", ""), std::move(acting));
    return Json::object();
  }

  Json transact(Client &client, const Arguments &a) {
    const std::vector<kimberlite::NewEvent> events = a.events();
    std::vector<kimberlite::StreamAppend> appends;
    std::size_t used = 0;
    for (const Json &name : a["streams"]) {
      const Json offset = a.element("offsets", appends.size());
      const std::size_t end = used + scenario::unsigned_of(a.element("counts", appends.size()));
      appends.push_back({stream_of(name), {}});
      while (used < end) appends.back().events.add(events.at(used++));
      if (!offset.is_null()) appends.back().expected_offset = scenario::unsigned_of(offset);
    }
    std::vector<kimberlite::Unchanged> unchanged;
    for (const Json &name : a["unchanged_streams"]) {
      const Json offset = a.element("unchanged_offsets", unchanged.size());
      unchanged.push_back({stream_of(name), scenario::unsigned_of(offset)});
    }
    const kimberlite::TransactResult done = client.transact(appends, unchanged, write_options(a));
    return {{"first_offsets", done.first_offsets},
            {"repeated", done.repeated == kimberlite::Repeat::Yes},
            {"timestamp_ns", nanoseconds(done.timestamp)},
            {"position", scenario::integer(done.position)}};
  }

  Json subscribe(Client &client, const Arguments &a) {
    kimberlite::SubscribeOptions options{a.number("from_offset", 0)};
    scenario::add_subscribe_options(a, options);
    if (a.has_filter()) options.filter = a.filter();
    options.timeout = a.timeout();
    return keep(a, client.subscribe(stream(a), options));
  }

  kimberlite::FollowOptions follow_options(const Arguments &a) {
    kimberlite::FollowOptions options;
    scenario::add_subscribe_options(a, options);
    options.from = {a.number("from_position", 0), stream_of(a["from_stream"]),
                    a.number("from_offset", 0)};
    if (a.has("from_now") && a["from_now"].get<bool>()) options.from = kimberlite::Place::now();
    options.prefix = a.text("prefix", "");
    std::vector<kimberlite::DataClass> classes;
    for (const Json &name : a["data_classes"]) classes.push_back(class_of(name));
    if (a.has("data_classes")) options.data_classes = classes;
    options.types = a.filter().types;
    options.subjects = a.filter().subjects;
    options.timeout = a.timeout();
    return options;
  }

  Json consume(Client &client, const Arguments &a) {
    kimberlite::FollowOptions selection = follow_options(a);
    selection.removal_notices = a.flag("removals");
    auto worker = client.worker(a.text("name", ""), selection,
                                {a.number("partitions", 0), a.number("max_attempts", 0),
                                 a.number("backoff_ms", 0), a.number("max_backoff_ms", 0)});
    std::map<std::uint64_t, int> failures;
    for (const Json &offset : a["fail_offsets"]) ++failures[scenario::unsigned_of(offset)];
    Json offsets = Json::array(), removed = Json::array();
    std::uint64_t wanted = a.number("wanted", 1);
    worker.consume([&](const kimberlite::Event &event) {
      if (--wanted == 0) worker.stop();
      if (event.type() != kimberlite::system_event_type::removal) {
        offsets.push_back(scenario::integer(event.offset));
        return failures[event.offset]-- <= 0;
      }
      for (const auto &range : kimberlite::parse_removal_notice(event.data.text()).ranges) {
        for (auto offset = range.first_offset; offset < range.end_offset; ++offset) {
          removed.push_back(scenario::integer(offset));
        }
      }
      return true;
    });
    return {{"offsets", offsets}, {"removed_offsets", removed}};
  }

  Json place(const Arguments &a) {
    const kimberlite::Place place = subscription(a).place();
    return {{"position", scenario::integer(place.position)},
            {"stream_id", scenario::integer(place.stream_id.value)},
            {"next_offset", scenario::integer(place.offset)}};
  }

  Json commit(const Arguments &a) {
    std::vector<kimberlite::Event> events;
    for (const kimberlite::Page &page : live(a).pages) {
      events.insert(events.end(), page.begin(), page.end());
    }
    auto &reader = std::get<kimberlite::NamedReader>(live(a).source);
    reader.commit(events.at(a.number("event", 0)), {a.timeout()});
    return Json::object();
  }

  static Json text(std::optional<std::string_view> value) {
    return value ? Json(std::string(*value)) : Json();
  }

  static Json nanoseconds(kimberlite::Timestamp time) {
    return scenario::integer(time.time_since_epoch().count());
  }

  static void add(Json &result, const kimberlite::Event &event) {
    add(result, event.offset, event.data, event.time(),
        {event.type(), event.subject(), event.event_id(), event.metadata()});
    result["timestamps"].push_back(nanoseconds(event.timestamp));
    if (const std::optional<kimberlite::Position> position = event.position()) {
      result["positions"].push_back(scenario::integer(*position));
      result["streams"].push_back(text(event.stream()));
      result["written_by"].push_back(text(event.written_by()));
      result["acting_for"].push_back(text(event.acting_for()));
      result["purposes"].push_back(text(event.purpose()));
    }
  }

  struct Texts {
    std::optional<std::string_view> type, subject, event_id, metadata;
  };

  static void add(Json &result, kimberlite::Offset offset, kimberlite::ByteView data,
                  std::optional<kimberlite::Timestamp> time, const Texts &texts) {
    result["offsets"].push_back(scenario::integer(offset));
    result["events"].push_back(scenario::hex(data));
    result["types"].push_back(text(texts.type));
    result["subjects"].push_back(text(texts.subject));
    result["event_ids"].push_back(text(texts.event_id));
    result["times"].push_back(time ? nanoseconds(*time) : Json());
    result["metadata"].push_back(text(texts.metadata));
    result["count"] = result["events"].size();
  }

  static Json no_events() {
    Json result = {{"count", 0}};
    for (const char *list :
         {"offsets", "events", "timestamps", "types", "subjects", "event_ids", "times", "metadata",
          "positions", "streams", "written_by", "acting_for", "purposes"}) {
      result[list] = Json::array();
    }
    return result;
  }

  static Json from_cloud_events(const Arguments &a) {
    Json result = no_events();
    kimberlite::Offset offset = 0;
    for (const kimberlite::NewEvent &event : kimberlite::from_cloud_events(a.text("json", ""))) {
      add(result, offset++, event.data, event.time.timestamp(),
          {event.type, event.subject, event.event_id, event.metadata});
    }
    return result;
  }

  Json to_cloud_events(Client &client, const Arguments &a) {
    kimberlite::PageOptions options;
    options.timeout = a.timeout();
    Json lines = Json::array();
    for (const kimberlite::Event event : client.read(stream(a), options)) {
      lines.push_back(kimberlite::to_cloud_event(event, a.text("source", "")));
    }
    return {{"lines", lines}};
  }

  Json read(Client &client, const Arguments &a, const std::string &operation) {
    kimberlite::PageOptions options = a.page_options("max_events");
    if (operation == "read_filtered") options.filter = a.filter();
    Json result = no_events();
    const kimberlite::Page page = client.read(stream(a), options);
    for (const kimberlite::Event event : page) add(result, event);
    result["next_offset"] = scenario::integer(page.next_offset());
    result["resume_offset"] = scenario::integer(page.resume_offset());
    result["stream_end_offset"] = scenario::integer(page.stream_end_offset());
    return result;
  }

  Json read_all(Client &client, const Arguments &a) {
    Json result = no_events();
    kimberlite::Events events = client.events(stream(a), a.page_options("page_events"));
    for (const kimberlite::Event event : events) add(result, event);
    return result;
  }

  Json next(const Arguments &a) {
    using Clock = std::chrono::steady_clock;
    const std::uint64_t wanted = a.number("wanted", 1);
    const auto end = Clock::now() + std::chrono::milliseconds(a.number("timeout_ms", 10'000));
    Json result = no_events();
    live(a).pages.clear();
    while (result["count"] < wanted) {
      const auto left = std::chrono::duration_cast<std::chrono::milliseconds>(end - Clock::now());
      std::optional<kimberlite::Page> page = subscription(a).next(left);
      if (!page && left.count() <= 0) break;
      if (!page) continue;
      for (const kimberlite::Event event : *page) add(result, event);
      live(a).pages.push_back(*std::move(page));
    }
    result["state"] = kimberlite::name(subscription(a).state());
    return result;
  }

  Json take(const Arguments &a) {
    Json result = no_events();
    for (const kimberlite::Event event : subscription(a)) {
      add(result, event);
      result["transaction_ends"].push_back(subscription(a).at_transaction_end());
      if (result["count"] == a.number("wanted", 1)) break;
    }
    if (result["count"] != a.number("wanted", 1)) {
      throw kimberlite::Error(kimberlite::ErrorCode::Closed, "the loop ended");
    }
    result["state"] = kimberlite::name(subscription(a).state());
    return result;
  }

  Json query(Client &client, const Arguments &a) {
    const std::vector<scenario::Value> values(a["params"].begin(), a["params"].end());
    kimberlite::Params params(values.begin(), values.end());
    for (const Json &time : a["times"]) {
      params.emplace_back(
          kimberlite::Timestamp(std::chrono::nanoseconds(scenario::unsigned_of(time))));
    }
    kimberlite::At at = kimberlite::At::now();
    if (a.has("at_position")) at = kimberlite::At::position(a.number("at_position", 0));
    if (a.has("at_timestamp_ns")) {
      const auto since = std::chrono::nanoseconds(a.number("at_timestamp_ns", 0));
      at = kimberlite::At::time(kimberlite::Timestamp(since));
    }
    const kimberlite::QueryOptions options{a.number("min_position", 0), false, a.timeout()};
    const kimberlite::QueryResult found = client.query_at(at, a.text("sql", ""), params, options);
    Json rows = Json::array();
    for (const kimberlite::Row row : found) {
      Json cells = Json::array();
      for (std::size_t column = 0; column < row.size(); ++column) {
        cells.push_back(scenario::cell(row[column]));
      }
      rows.push_back(cells);
    }
    Json columns = Json::array();
    for (const kimberlite::Column &column : found.columns()) columns.push_back(column.name);
    Json fields = {{"rows", found.size()},
                   {"values", rows},
                   {"columns", columns},
                   {"position", scenario::integer(found.position())}};
    if (a.has("times")) {
      fields["times"] = Json::array();
      for (const kimberlite::Row row : found) {
        fields["times"].push_back({nanoseconds(row[0].as<kimberlite::Timestamp>())});
      }
    }
    return fields;
  }

  Json stream_info(Client &client, const Arguments &a) {
    const kimberlite::StreamInfo info =
        a.has("name") ? client.stream_by_name(a.text("name", ""), {a.timeout()})
                      : client.stream_info(stream(a), {a.timeout()});
    return {{"stream_id", scenario::integer(info.stream_id.value)},
            {"name", info.name},
            {"data_class", kimberlite::name(info.data_class)},
            {"next_offset", scenario::integer(info.next_offset)},
            {"data_bytes", scenario::integer(info.data_bytes)},
            {"created_ns", nanoseconds(info.created)},
            {"last_timestamp_ns", nanoseconds(info.last_timestamp)},
            {"head", scenario::hex(info.head.bytes)}};
  }

  std::map<std::string, Client> clients_;
  std::map<std::string, Live> subscriptions_;
  std::map<std::string, kimberlite::StreamId> streams_;
};

bool is_expectation(const std::string &key) {
  return key.rfind("expected_", 0) == 0 && key != "expected_offset";
}

void check_keys(const std::string &operation, const Json &keys) {
  const auto &table = operations.count(operation) != 0 ? operations : scenario::admin_calls;
  const auto known = table.find(operation);
  if (known == table.end()) throw Mistake("there is no operation " + operation);
  for (const auto &[key, value] : keys.items()) {
    const std::vector<std::string> &own = known->second;
    const bool is_own = std::find(own.begin(), own.end(), key) != own.end();
    if (!is_own && key != "client" && key != "timeout_ms" && key.rfind("save_", 0) != 0 &&
        !is_expectation(key) && !scenario::is_option(operation, key)) {
      throw Mistake("it takes no " + key);
    }
  }
}

void run_step(World &world, Json &saved, const std::string &operation, const Json &keys,
              Counts &counts) {
  check_keys(operation, keys);
  Json arguments = Json::object();
  for (const auto &[key, value] : keys.items()) {
    arguments[key] = key.rfind("save_", 0) == 0 ? value : scenario::resolve(value, saved);
  }
  const Json result = world.call(operation, arguments);
  if (result.contains("error") && !arguments.contains("expected_error")) {
    throw Mistake("failed with " + result["error"].get<std::string>() + ": " +
                  result["error_detail"].get<std::string>());
  }
  if (!result.contains("error") && arguments.contains("expected_error")) {
    ++counts.checks;
    throw Mistake("succeeded; expected_error is " + arguments["expected_error"].dump());
  }
  for (const auto &[key, expected] : arguments.items()) {
    if (!is_expectation(key)) continue;
    ++counts.checks;
    scenario::compare(key.substr(std::string("expected_").size()), expected, result);
  }
  for (const auto &[key, name] : arguments.items()) {
    if (key.rfind("save_", 0) != 0) continue;
    const std::string field = key.substr(std::string("save_").size());
    if (!result.contains(field)) throw Mistake("there is no " + field + " to save");
    saved[name.get<std::string>()] = result[field];
  }
}

void run_scenario(const Json &entry, Counts &counts) {
  scenario::only(entry, {"name", "backend", "steps"});
  World world;
  Json saved = Json::object();
  int number = 0;
  for (const Json &step : entry.at("steps")) {
    ++counts.steps;
    ++number;
    std::string operation = "nothing";
    try {
      if (step.size() != 1) throw Mistake("it must have exactly one operation");
      operation = step.begin().key();
      run_step(world, saved, operation, step.begin().value(), counts);
    } catch (const std::exception &mistake) {
      throw Mistake("step " + std::to_string(number) + " " + operation + ": " + mistake.what());
    }
  }
}

int run(const Json &file) {
  scenario::only(file, {"scenarios"});
  std::map<std::string, Counts> backends;
  bool failed = false;
  for (const Json &entry : file.at("scenarios")) {
    const std::string backend = entry.value("backend", "unknown");
    Counts &counts = backends[backend];
    ++counts.executed;
    try {
      run_scenario(entry, counts);
    } catch (const std::exception &mistake) {
      failed = true;
      ++counts.failed;
      std::cout << "FAIL " << backend << " " << entry.value("name", "unnamed") << ": "
                << mistake.what() << "\n";
    }
  }
  for (const auto &[backend, counts] : backends) {
    std::cout << "scenarios " << backend << ": " << counts.executed << " executed, " << counts.steps
              << " steps, " << counts.checks << " checks, " << counts.failed << " failed\n";
  }
  return failed || backends.empty() ? 1 : 0;
}

}  // namespace

int main(int argc, char **argv) {
  try {
    if (argc != 2) throw Mistake("usage: scenarios FILE.json");
    std::ifstream input(argv[1]);
    return run(Json::parse(input));
  } catch (const std::exception &error) {
    std::cerr << error.what() << "\n";
    return 2;
  }
}
