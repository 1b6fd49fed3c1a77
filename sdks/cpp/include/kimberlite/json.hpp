#pragma once

#include "mode.hpp"

#if KIMBERLITE_EXCEPTIONS

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>

#include "page.hpp"
#include "rows.hpp"
#include "time.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {

namespace internal {

/// Whether a type is nlohmann::json, or another instance of its template.
template <typename Json>
concept is_json = requires {
  typename Json::object_t;
  typename Json::array_t;
  typename Json::number_integer_t;
};

/// The library's own conversion would silently round a fraction and wrap a negative number.
template <typename Json>
std::uint64_t exact_number(const Json &json, const char *name) {
  if (!json.is_number_unsigned() && !(json.is_number_integer() && json >= 0)) {
    raise({ErrorCode::InvalidArgument, std::string(name) + " must be an unsigned 64-bit integer"});
  }
  return json.template get<std::uint64_t>();
}

}  // namespace internal

/// Converts a value to nlohmann::json: `nlohmann::json json = row["id"]`. Bytes become text, so
/// `dump()` fails if they are not UTF-8.
template <internal::is_json Json>
void to_json(Json &json, const Value &value) {
  switch (value.type()) {
    case ValueType::Int64: json = value.as<std::int64_t>(); break;
    case ValueType::Float64: json = value.as<double>(); break;
    case ValueType::Bool: json = value.as<bool>(); break;
    case ValueType::String: json = value.as<std::string>(); break;
    case ValueType::Bytes: json = value.as<ByteView>().string(); break;
    case ValueType::Null:
      // A repeated name is refused, whatever the first of its columns contains.
      value.as<std::optional<std::int64_t>>();
      json = nullptr;
      break;
  }
}

/// Converts a row to an object of nlohmann::json with a member for each column, whose names must be
/// unique; a QueryResult becomes an array of these.
template <internal::is_json Json>
void to_json(Json &json, const Row &row) {
  // This fills a separate object, because a partially constructed one would leak if an error is
  // thrown.
  Json object = Json::object();
  for (std::size_t column = 0; column < row.size(); ++column) {
    // This uses the name, so that a repeated name is refused.
    const std::string name(row.name(column));
    object[name] = row[name];
  }
  json = std::move(object);
}

/// Converts an event to an object of nlohmann::json, with the attributes and the origin that it
/// has; a Page becomes an array of these. Metadata remains text, like the data.
template <internal::is_json Json>
void to_json(Json &json, const Event &event) {
  json = Json{{"offset", event.offset},
              {"timestamp", internal::iso(internal::parts_of(event.timestamp))},
              {"data", event.data.string()}};
  for (const auto &[name, text] :
       {std::pair("type", event.type()), std::pair("subject", event.subject()),
        std::pair("event_id", event.event_id()), std::pair("metadata", event.metadata()),
        std::pair("stream", event.stream()), std::pair("written_by", event.written_by()),
        std::pair("acting_for", event.acting_for()), std::pair("purpose", event.purpose())}) {
    if (text) {
      json[name] = std::string(*text);
    }
  }
  if (const std::optional<Place> place = event.place_after()) {
    json["stream_id"] = place->stream_id.value;
    json["position"] = place->position;
  }
  if (const std::optional<Timestamp> time = event.time()) {
    json["time"] = internal::iso(internal::parts_of(*time));
  }
}

/// Converts a StreamId to nlohmann::json.
template <internal::is_json Json>
void to_json(Json &json, const StreamId &id) {
  json = id.value;
}

/// Reads a StreamId from nlohmann::json.
template <internal::is_json Json>
void from_json(const Json &json, StreamId &id) {
  id = {internal::exact_number(json, "a stream id")};
}

/// Converts a Place to nlohmann::json.
template <internal::is_json Json>
void to_json(Json &json, const Place &place) {
  json = Json{
      {"position", place.position}, {"stream_id", place.stream_id.value}, {"offset", place.offset}};
}

/// Reads a Place from nlohmann::json.
template <internal::is_json Json>
void from_json(const Json &json, Place &place) {
  place = {internal::exact_number(json.at("position"), "position"),
           StreamId{internal::exact_number(json.at("stream_id"), "stream_id")},
           internal::exact_number(json.at("offset"), "offset")};
}

/// Converts an AppendKey to nlohmann::json.
template <internal::is_json Json>
void to_json(Json &json, const AppendKey &key) {
  json = Json{{"producer_id", key.producer_id}, {"sequence", key.sequence}};
}

/// Reads an AppendKey from nlohmann::json.
template <internal::is_json Json>
void from_json(const Json &json, AppendKey &key) {
  key = {internal::exact_number(json.at("producer_id"), "producer_id"),
         internal::exact_number(json.at("sequence"), "sequence")};
}

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite

#endif
