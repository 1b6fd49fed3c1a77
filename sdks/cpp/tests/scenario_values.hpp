// Converts between the scenario driver's JSON and the SDK's types.
#pragma once

#include <chrono>
#include <cstdint>
#include <cstdlib>
#include <optional>
#include <string>
#include <vector>

#include <kimberlite/kimberlite.hpp>
#include <nlohmann/json.hpp>

namespace scenario {

using Json = nlohmann::json;

template <typename... Fields>
Json row(const Fields &...fields) {
  Json all = Json::array();
  (all.emplace_back(fields), ...);
  return all;
}

template <typename Items, typename Convert>
Json each(const Items &items, Convert convert) {
  Json all = Json::array();
  for (const auto &item : items) all.push_back(convert(item));
  return all;
}

inline std::uint64_t number(const Json &value) { return value.get<std::uint64_t>(); }

inline std::string text(const Json &value) { return value.get<std::string>(); }

inline kimberlite::StreamId stream(const Json &value) { return {number(value)}; }

inline kimberlite::StreamId id_of(const Json &part) {
  return stream(part.value("stream", Json(0)));
}

inline std::optional<std::string> name_of(const Json &part) {
  return part.contains("stream_name") ? std::optional(text(part["stream_name"])) : std::nullopt;
}

inline kimberlite::DataClass data_class(const Json &value) {
  return kimberlite::DataClass{value.get<std::uint8_t>()};
}

inline std::chrono::milliseconds duration(const Json &value) {
  return std::chrono::milliseconds(value.get<std::int64_t>());
}

inline kimberlite::Timestamp timestamp(const Json &value) {
  return kimberlite::Timestamp(std::chrono::nanoseconds(value.get<std::int64_t>()));
}

inline std::int64_t nanoseconds(kimberlite::Timestamp time) {
  return time.time_since_epoch().count();
}

inline kimberlite::Timeout timeout(const Json &a) {
  return a.contains("timeout_ms") ? kimberlite::Timeout(duration(a["timeout_ms"])) : std::nullopt;
}

inline Json hex(kimberlite::ByteView bytes) {
  std::string digits;
  for (const std::uint8_t byte : bytes) {
    digits += {"0123456789abcdef"[byte >> 4], "0123456789abcdef"[byte & 15]};
  }
  return {{"hex", digits}};
}

inline std::string bytes(const Json &value) {
  const std::string digits = text(value["hex"]);
  std::string all;
  for (std::size_t at = 0; at < digits.size(); at += 2) {
    all += static_cast<char>(std::stoi(digits.substr(at, 2), nullptr, 16));
  }
  const std::size_t size = all.size() * number(value["times"]);
  while (all.size() < size) all += all;
  return all.substr(0, size);
}

/// Converts a SQL parameter, which may refer to `memory`.
inline kimberlite::Param parameter(const Json &value, std::string &memory) {
  if (value.is_null()) return nullptr;
  if (value.is_number()) return value.get<std::int64_t>();
  if (value.is_boolean()) return value.get<bool>();
  if (value.is_string()) return memory = text(value);
  if (value.contains("float")) return std::strtod(text(value["float"]).c_str(), nullptr);
  return kimberlite::ByteView(memory = bytes(value));
}

inline Json cell(const kimberlite::Value &value) {
  switch (value.type()) {
    case kimberlite::ValueType::Int64: return value.as<std::int64_t>();
    case kimberlite::ValueType::Float64: return {{"float", Json(value.as<double>()).dump()}};
    case kimberlite::ValueType::Bool: return value.as<bool>();
    case kimberlite::ValueType::String: return value.as<std::string>();
    case kimberlite::ValueType::Bytes: return hex(value.as<kimberlite::ByteView>());
    case kimberlite::ValueType::Null: break;
  }
  return nullptr;
}

inline std::vector<kimberlite::NewEvent> new_events(const Json &a) {
  std::vector<kimberlite::NewEvent> events;
  for (const Json &e : a["events"]) {
    const auto given = [&](const char *key) {
      return e.contains(key) ? std::optional(text(e[key])) : std::nullopt;
    };
    kimberlite::NewEvent event{bytes(e["data"]),  given("type"), given("subject"),
                               given("event_id"), std::nullopt,  given("metadata")};
    if (e.contains("time_ns")) event.time = timestamp(e["time_ns"]);
    events.insert(events.end(), number(e["copies"]), event);
  }
  return events;
}

inline kimberlite::Filter filter(const Json &given) {
  const auto texts = [&](const char *key) -> kimberlite::OneOf<std::string> {
    if (!given.contains(key)) return kimberlite::OneOf<std::string>::any();
    return given[key].get<std::vector<std::string>>();
  };
  return {texts("types"), texts("subjects")};
}

template <typename T>
Json nullable(const std::optional<T> &value) {
  return value ? Json(*value) : Json();
}

inline Json nullable(std::optional<kimberlite::Timestamp> time) {
  return time ? Json(nanoseconds(*time)) : Json();
}

inline Json contents(const kimberlite::NewEvent &e) {
  return row(hex(e.data), nullable(e.type), nullable(e.subject), nullable(e.event_id),
             nullable(e.time.timestamp()), nullable(e.metadata));
}

inline Json stored(const kimberlite::Event &e, const Json &a) {
  if (a.contains("count_only")) return nullptr;
  const Json given = row(hex(e.data), nullable(e.type()), nullable(e.subject()),
                         nullable(e.event_id()), nullable(e.time()), nullable(e.metadata()));
  return row(given, e.offset, nanoseconds(e.timestamp), nullable(e.stream()),
             nullable(e.position()), nullable(e.written_by()), nullable(e.acting_for()),
             nullable(e.purpose()));
}

}  // namespace scenario
