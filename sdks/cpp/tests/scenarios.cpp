// The scenario driver for this SDK. test-fixtures/README.md describes its protocol.

#include <algorithm>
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

namespace scenario {
namespace {

using kimberlite::Client;
using kimberlite::Event;

/// A subscription or a named reader, and the pages that `next_page` has returned.
struct Live {
  std::variant<kimberlite::Subscription, kimberlite::NamedReader> source;
  std::vector<kimberlite::Page> pages{};
};

Client connect(const Json &a) {
  kimberlite::Options options;
  for (const Json &address : a["addresses"]) options.addresses.push_back(address);
  options.tenant_id = number(a["tenant"]);
  options.auth_token = text(a["token"]);
  Json left = a["options"];
  kimberlite::Options::each(options, [&](std::string_view name, auto &field) {
    const auto value = left.find(name);
    if (value == left.end()) return;
    using Field = std::decay_t<decltype(field)>;
    if constexpr (std::is_same_v<Field, std::string>) {
      field = text(*value);
    } else if constexpr (std::is_same_v<Field, bool>) {
      field = *value == true;
    } else {
      field = Field(number(*value));
    }
    left.erase(value);
  });
  if (!left.empty()) throw std::invalid_argument("unknown options " + left.dump());
  return Client::connect(options);
}

kimberlite::WriteOptions write_options(const Json &a) {
  kimberlite::WriteOptions options;
  options.timeout = timeout(a);
  if (a.contains("expected_offset")) options.expected_offset = number(a["expected_offset"]);
  if (a.contains("producer_id")) options.key = {number(a["producer_id"]), number(a["sequence"])};
  add_append_options(a, options);
  for (const Json &c : a["conditions"]) {
    options.conditions.push_back({text(c["subject"]), number(c["offset"]), id_of(c), name_of(c)});
  }
  return options;
}

kimberlite::PageOptions page_options(const Json &a) {
  kimberlite::PageOptions options{number(a["from_offset"]), number(a["max_events"]),
                                  number(a["max_bytes"])};
  if (a.contains("filter")) options.filter = filter(a["filter"]);
  add_read_options(a, options);
  options.min_position = number(a["min_position"]);
  options.timeout = timeout(a);
  return options;
}

kimberlite::FollowOptions selection(const Json &a) {
  kimberlite::FollowOptions options;
  add_subscribe_options(a, options);
  const Json &given = a["filter"];
  if (given.contains("prefix")) options.prefix = text(given["prefix"]);
  if (given.contains("data_classes")) {
    options.data_classes = given["data_classes"].get<std::vector<kimberlite::DataClass>>();
  }
  options.types = filter(given).types;
  options.subjects = filter(given).subjects;
  options.timeout = timeout(a);
  return options;
}

Live open(Client &client, const std::string &op, const Json &a) {
  if (op == "subscribe") {
    kimberlite::SubscribeOptions options{number(a["from_offset"])};
    add_subscribe_options(a, options);
    if (a.contains("filter")) options.filter = filter(a["filter"]);
    options.timeout = timeout(a);
    return {client.subscribe(stream(a["stream"]), options)};
  }
  kimberlite::FollowOptions options = selection(a);
  options.from = {number(a["from_position"]), stream(a["from_stream"]), number(a["from_offset"])};
  if (a.value("from_now", false)) options.from = kimberlite::Place::now();
  if (op == "follow") return {client.follow(options)};
  return {client.reader(text(a["name"]), options)};
}

Json append(Client &client, const Json &a) {
  const kimberlite::AppendResult r =
      a.contains("stream_name")
          ? client.append_named(text(a["stream_name"]), new_events(a), write_options(a))
          : client.append(stream(a["stream"]), new_events(a), write_options(a));
  return row(r.first_offset, r.count, nanoseconds(r.timestamp), r.position,
             r.repeated == kimberlite::Repeat::Yes);
}

Json transact(Client &client, const Json &a) {
  std::vector<kimberlite::StreamAppend> appends;
  for (const Json &part : a["appends"]) {
    kimberlite::StreamAppend one{id_of(part), {}, std::nullopt, name_of(part)};
    for (const kimberlite::NewEvent &event : new_events(part)) one.events.add(event);
    if (part.contains("expected_offset")) one.expected_offset = number(part["expected_offset"]);
    appends.push_back(std::move(one));
  }
  std::vector<kimberlite::Unchanged> unchanged;
  for (const Json &part : a["unchanged"]) {
    unchanged.push_back({id_of(part), number(part["offset"]), name_of(part)});
  }
  const kimberlite::TransactResult r = client.transact(appends, unchanged, write_options(a));
  return row(r.first_offsets, r.repeated == kimberlite::Repeat::Yes, nanoseconds(r.timestamp),
             r.position);
}

Json query(Client &client, const Json &a) {
  std::vector<std::string> memory(a["params"].size());
  kimberlite::Params params;
  for (const Json &value : a["params"]) params.push_back(parameter(value, memory[params.size()]));
  for (const Json &time : a["times"]) params.emplace_back(timestamp(time));
  kimberlite::At at = kimberlite::At::now();
  if (a.contains("at_position")) at = kimberlite::At::position(number(a["at_position"]));
  if (a.contains("at_timestamp_ns")) at = kimberlite::At::time(timestamp(a["at_timestamp_ns"]));
  const kimberlite::QueryOptions options{number(a["min_position"]), false, timeout(a)};
  const kimberlite::QueryResult result = client.query_at(at, text(a["sql"]), params, options);
  Json rows = row(), times = row();
  for (const kimberlite::Row cells : result) {
    Json &values = rows.emplace_back(row());
    for (std::size_t i = 0; i < cells.size(); ++i) values.push_back(cell(cells[i]));
    if (!a["times"].empty()) times.push_back(nanoseconds(cells[0].as<kimberlite::Timestamp>()));
  }
  const Json columns = each(result.columns(), [](const auto &column) { return column.name; });
  return row(rows, columns, result.position(), times);
}

Json consume(Client &client, const Json &a) {
  kimberlite::FollowOptions options = selection(a);
  options.removal_notices = a["removals"].get<bool>();
  options.accept_gap = a["accept_gap"].get<bool>();
  kimberlite::WorkerOptions settings{number(a["partitions"]),         number(a["max_attempts"]),
                                     number(a["backoff_ms"]),         number(a["max_backoff_ms"]),
                                     number(a["handler_timeout_ms"]), number(a["batch_size"])};
  settings.unordered_streams = a["unordered_streams"].get<bool>();
  auto worker = client.worker(text(a["name"]), options, settings);
  auto failing = a["fail_offsets"].get<std::vector<kimberlite::Offset>>();
  Json offsets = row(), removed = row(), batches = row(), identities = row();
  std::uint64_t left = number(a["wanted"]);
  const auto handle = [&](const std::vector<Event> &events) {
    if (--left == 0) worker.stop();
    if (events[0].type() == kimberlite::system_event_type::removal) {
      for (const auto &range : kimberlite::parse_removal_notice(events[0].data.text()).ranges) {
        removed.push_back(row(range.first_offset, range.end_offset));
      }
      return true;
    }
    batches.push_back(events.size());
    for (const Event &event : events) {
      offsets.push_back(event.offset);
      identities.push_back(nullable(event.identity()));
    }
    const auto failure = std::find_first_of(
        failing.begin(), failing.end(), events.begin(), events.end(),
        [](kimberlite::Offset offset, const Event &event) { return offset == event.offset; });
    if (failure == failing.end()) return true;
    failing.erase(failure);
    if (a.value("signal", "") == "retry_later") throw kimberlite::RetryLater();
    if (a.value("signal", "") == "park") throw kimberlite::ParkEvent();
    return false;
  };
  if (settings.batch_size == 0) {
    worker.consume([&](const Event &event) { return handle({event}); });
  } else {
    worker.consume_batches([&](const kimberlite::Page &page) {
      return handle(std::vector<Event>(page.begin(), page.end()));
    });
  }
  return row(offsets, removed, batches, identities);
}

/// Performs the calls that open and close nothing.
Json call_client(Client &client, const std::string &op, const Json &a) {
  if (op == "append") return append(client, a);
  if (op == "transact") return transact(client, a);
  if (op == "query") return query(client, a);
  if (op == "consume") return consume(client, a);
  if (op == "create_stream") {
    return row(client
                   .create_stream(text(a["name"]), data_class(a["data_class"]),
                                  {a["exact_name"].get<bool>(), timeout(a)})
                   .value);
  }
  if (op == "read") {
    const kimberlite::Page page = client.read(stream(a["stream"]), page_options(a));
    return row(each(page, [&](const Event &event) { return stored(event, a); }),
               page.resume_offset(), page.stream_end_offset());
  }
  if (op == "read_all") {
    Json all = row();
    kimberlite::Events events = client.events(stream(a["stream"]), page_options(a));
    for (const Event event : events) all.push_back(stored(event, a));
    return row(all);
  }
  if (op == "from_cloud_events") {
    return row(each(kimberlite::from_cloud_events(text(a["json"])), contents));
  }
  if (op == "to_cloud_events") {
    kimberlite::PageOptions options;
    options.timeout = timeout(a);
    return row(each(client.read(stream(a["stream"]), options), [&](const Event &event) {
      return kimberlite::to_cloud_event(event, text(a["source"]));
    }));
  }
  if (op == "stream_info") {
    const kimberlite::StreamInfo s = a.contains("name")
                                         ? client.stream_by_name(text(a["name"]), {timeout(a)})
                                         : client.stream_info(stream(a["stream"]), {timeout(a)});
    return row(s.stream_id.value, s.name, kimberlite::name(s.data_class), s.next_offset,
               s.data_bytes, nanoseconds(s.created), nanoseconds(s.last_timestamp),
               hex(s.head.bytes));
  }
  return call_admin(client, op, a);
}

Json call_subscription(Live &live, const std::string &op, const Json &a) {
  kimberlite::Subscription &source =
      std::visit([](auto &one) -> kimberlite::Subscription & { return one; }, live.source);
  Json events = row(), ends = row();
  if (op == "next_page") {
    if (std::optional<kimberlite::Page> page = source.next(duration(a["timeout_ms"]))) {
      for (const Event event : *page) events.push_back(stored(event, a));
      live.pages.push_back(*std::move(page));
    }
    return row(events, kimberlite::name(source.state()));
  }
  if (op == "take") {
    for (const Event event : source) {
      events.push_back(stored(event, a));
      ends.push_back(source.at_transaction_end());
      if (events.size() == number(a["wanted"])) break;
    }
    return row(events, ends, kimberlite::name(source.state()));
  }
  if (op == "place") {
    const kimberlite::Place place = source.place();
    return row(place.position, place.stream_id.value, place.offset);
  }
  if (op == "commit") {
    std::vector<Event> all;
    for (const kimberlite::Page &page : live.pages) all.insert(all.end(), page.begin(), page.end());
    std::get<kimberlite::NamedReader>(live.source).commit(all.at(number(a["event"])), {timeout(a)});
  } else {
    source.close();
  }
  return row();
}

/// The clients and subscriptions by handle.
struct Driver {
  std::map<Json, Client> clients;
  std::map<Json, Live> subscriptions;

  Json call(const std::string &op, const Json &a) {
    if (a.contains("subscription")) {
      return call_subscription(subscriptions.at(a["subscription"]), op, a);
    }
    if (op == "connect") {
      clients.insert_or_assign(a["handle"], connect(a));
      return row();
    }
    Client &client = clients.at(a["client"]);
    if (op == "acting_for") {
      Client acting = client.acting_for(text(a["user"]), a.value("purpose", ""));
      clients.insert_or_assign(a["handle"], std::move(acting));
    } else if (op == "subscribe" || op == "follow" || op == "reader") {
      subscriptions.insert_or_assign(a["handle"], open(client, op, a));
    } else if (op == "close_client") {
      client.close();
    } else {
      return call_client(client, op, a);
    }
    return row();
  }
};

}  // namespace
}  // namespace scenario

int main() {
  scenario::Driver driver;
  for (std::string line; std::getline(std::cin, line);) {
    const auto request = scenario::Json::parse(line);
    scenario::Json response;
    try {
      response = {{"result", driver.call(scenario::text(request["op"]), request["args"])}};
    } catch (const kimberlite::Error &e) {
      response["error"] = scenario::row(e.name(), e.detail(), e.retryable(), e.reason(),
                                        e.stream_id().value_or(kimberlite::StreamId{}).value);
    }
    std::cout << response << '\n' << std::flush;
  }
}
